//! Keeps the list of managers up to date, and announces this manager to the others.

use std::net::SocketAddr;
use std::time::Duration;

use swarm_proto::v1::{Node, Peer, RaftMember, WeightedPeer};
use swarm_store::Kind;
use tokio::sync::watch;
use tracing::{debug, info, warn};

use crate::group::joining::{Claim, OwnAddr};
use crate::group::{Group, fallbacks, is_removal, joining};

/// The weight of a manager for agents (SwarmKit's `remotes.DefaultObservationWeight`).
const PEER_WEIGHT: i64 = 10;
/// How long the number of managers must be stable before it is logged. A new member learns of the others one by one.
const SETTLING_TIME: Duration = Duration::from_secs(2);
/// Stands for an unknown member. It is not a valid Raft ID.
const UNKNOWN_MEMBER: u64 = 0;
/// The delay between two attempts to announce this member.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the agents' list of managers up to date. A manager behind a NAT has an entry for each of its addresses.
pub(crate) async fn list_managers(group: Group, peers: watch::Sender<Vec<WeightedPeer>>) {
    let mut members = group.members.watch();
    let (mut tables, mut nodes) = group.store.view_and_watch(&[Kind::Node]);
    loop {
        let entries = |member: RaftMember| {
            let node = tables.get::<Node>(&member.node_id).map(|node| &**node);
            let addresses = fallbacks::candidates(&member.addr, None, node);
            addresses.into_iter().map(move |addr| weighted(&member.node_id, addr))
        };
        let now = group.members.list().into_iter().flat_map(entries).collect();
        peers.send_if_modified(|known| {
            let is_changed = *known != now;
            *known = now;
            is_changed
        });
        tokio::select! {
            commit = nodes.next() => tables = commit.tables,
            changed = members.changed() => if changed.is_err() { return },
        }
    }
}

/// Reacts to membership changes: updates the connections, and detects this member's removal.
pub(crate) async fn watch_members(group: Group, own: u64) {
    let mut changes = group.members.watch();
    let mut logged = 0;
    loop {
        group.transport.follow_members(own);
        if group.members.is_removed(own) {
            group.transport.note_removed();
        }
        let count = group.members.list().len();
        if logged != count {
            match tokio::time::timeout(SETTLING_TIME, changes.changed()).await {
                Ok(Ok(())) => continue,
                Ok(Err(_)) => return,
                Err(_) => log_tolerance(count),
            }
            logged = count;
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}

/// Logs how many managers the swarm can lose. An even number tolerates no more failures than one manager less.
fn log_tolerance(managers: usize) {
    let tolerated = managers.saturating_sub(1) / 2;
    if managers == 2 {
        warn!(
            managers,
            tolerated,
            "a swarm with two managers has no fault tolerance: without either of them it cannot be changed"
        );
    } else if managers.is_multiple_of(2) {
        warn!(
            managers,
            tolerated,
            "an even number of managers tolerates no more failures than one manager less"
        );
    } else {
        info!(managers, tolerated, "managers of this swarm");
    }
}

fn weighted(node_id: &str, addr: String) -> WeightedPeer {
    let peer = Peer { node_id: node_id.to_owned(), addr };
    WeightedPeer { peer: Some(peer), weight: PEER_WEIGHT }
}

/// Announces this member to the others until the log contains its current address. This is needed after the address has
/// changed, or after a crash between joining and the first log entry. Later it asks the others for the members whenever
/// there is doubt.
pub(crate) async fn announce(
    group: Group,
    own: RaftMember,
    is_detected: bool,
    remotes: Vec<String>,
) {
    let Some(raft) = group.node() else { return };
    let mut status = raft.watch();
    let mut has_moved = false;
    loop {
        let led = status.wait_for(|now| now.leader.is_some());
        // If a leader is silent, its address may have changed as well, so that the two cannot find each other. The
        // other members know both.
        let _ = tokio::time::timeout(ANNOUNCE_INTERVAL, led).await;
        let is_voter = raft.status().voters.contains(&own.raft_id);
        let is_known = group.members.get(own.raft_id).is_some_and(|m| m.addr == own.addr);
        has_moved |= is_voter && !is_known && is_specified(&own.addr);
        if is_known && has_moved {
            // A stock manager answers at the address in its own log. It can't learn the new one from this member, which
            // sends entries only to those who answer.
            let stock = group.stock_members();
            let must_step_down = group.is_leading() && !stock.is_empty();
            if must_step_down && !group.transfer_leadership_except(&stock).await {
                tokio::time::sleep(ANNOUNCE_INTERVAL).await;
                continue;
            }
            has_moved = false;
        }
        if is_voter && (is_known || !is_specified(&own.addr)) {
            group.doubts.notified().await;
        }
        if group.is_leading() && is_voter {
            if !is_known
                && is_specified(&own.addr)
                && let Err(error) = group.update_address(&own).await
            {
                debug!(%error, "failed to record the new address");
            }
        } else if !ask_others(&group, &own, is_detected, &remotes).await {
            if raft.status().voters.is_empty() {
                // Without a log there is nobody else to ask.
                return group.transport.note_removed();
            }
            group.transport.note_denial(UNKNOWN_MEMBER);
        }
        tokio::time::sleep(ANNOUNCE_INTERVAL).await;
    }
}

/// Announces this member to the others and adopts their list of members. Returns false if this one was removed.
async fn ask_others(
    group: &Group,
    own: &RaftMember,
    is_detected: bool,
    remotes: &[String],
) -> bool {
    let members = group.members.list().into_iter();
    let mut known: Vec<String> = members
        .filter(|member| member.raft_id != own.raft_id && !member.addr.is_empty())
        .map(|member| group.address_of(&member))
        .collect();
    let others: Vec<String> =
        remotes.iter().filter(|remote| !known.contains(remote)).cloned().collect();
    known.extend(others);
    let claim = Claim::Member(own.raft_id);
    let Some(mut status) = group.node().map(swarm_raft::RaftNode::watch) else { return true };
    let answer = tokio::select! {
        answer = joining::join(&group.materials, &known, OwnAddr { addr: &own.addr, is_detected }, claim) => answer,
        // Another manager would forward the call to this member's old address.
        Ok(_) = status.wait_for(|now| now.serving) => return true,
    };
    match answer {
        Ok(answer) => group.members.introduce(answer.members),
        // Without a log entry, this is the only way for a member to learn of its removal.
        Err(status) if is_removal(&status) => return false,
        Err(status) => debug!(%status, "the other managers did not accept this one's announcement"),
    }
    true
}

/// Whether others can dial this address.
pub(crate) fn is_specified(addr: &str) -> bool {
    addr.parse().map_or(!addr.is_empty(), |addr: SocketAddr| !addr.ip().is_unspecified())
}
