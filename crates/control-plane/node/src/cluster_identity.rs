//! Tells apart two swarms with the same ID, and decides which one this node belongs to.
//!
//! A manager that was cut off and forced to continue alone, or restored from an old backup, has the same swarm ID and
//! CA. While this node's own swarm has a leader, the node must ignore the roles and tasks that such a manager assigns.
//!
//! ```text
//!   the session lists a majority of the managers that this node knows ──> same swarm
//!   otherwise the node asks the missing managers: one has a leader    ──> another swarm
//! ```
//!
//! If none of them has a leader, the node joins the other swarm after a delay, counted from the end of its last
//! session.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures::future::join_all;
use swarm_agent::AdmitError;
use swarm_ca::TlsMaterials;
use swarm_proto::v1::HeartbeatRequest;
use swarm_proto::v1::dispatcher_client::DispatcherClient;
use swarm_transport::{Credentials, claimed_at, manager_at};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::Code;

/// The machine of a reachable manager accepts a connection within this time, even if it is distant and TCP has to repeat
/// the first packet after a second.
const ACCEPT_TIMEOUT: Duration = Duration::from_millis(1500);
/// Even a slow manager then presents its certificate within this time.
const CERTIFICATE_TIMEOUT: Duration = Duration::from_secs(5);
/// A fast manager forwards a request to its leader within this time, if it has one.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// If all managers restart, they elect a leader within this time. Soon afterwards the new leader marks silent nodes as
/// down.
const WORKERS_SEARCH_MAX: Duration = Duration::from_secs(4);
/// Managers wait longer, since a manager that joins another swarm loses its log.
const MANAGERS_SEARCH_MAX: Duration = Duration::from_secs(10);

/// A manager: node ID and `ip:port`.
pub(crate) type Peer = (String, String);

/// What a manager's answer shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProbeResult {
    /// No answer, or another node answered.
    NoAnswer,
    /// The manager answers but knows no leader.
    NoLeader,
    /// The manager has a leader.
    HasLeader,
}

/// The managers that are missing from `reported`, if they are at least half of the known ones, so that it may be another
/// swarm. `own` does not count. Managers whose ID is still unknown do not count either.
pub(crate) fn left_out(known: &[Peer], reported: &[Peer], own: &str) -> Vec<Peer> {
    let others = known.iter().filter(|(id, _)| !id.is_empty() && id != own);
    let (listed, missing): (Vec<&Peer>, Vec<&Peer>) =
        others.partition(|(id, _)| reported.iter().any(|(reported, _)| reported == id));
    // A manager behind a NAT has several entries.
    let count = |peers: &[&Peer]| peers.iter().map(|(id, _)| id).collect::<BTreeSet<_>>().len();
    if count(&listed) > count(&missing) {
        Vec::new()
    } else {
        missing.into_iter().cloned().collect()
    }
}

/// Asks a manager whether it has a leader. Checks the node ID first, in case another node has taken over the address.
pub(crate) async fn ask(materials: &TlsMaterials, (node_id, addr): &Peer) -> ProbeResult {
    if !accepts_connections(addr).await {
        return ProbeResult::NoAnswer;
    }
    let began = Instant::now();
    let certificate = timeout(CERTIFICATE_TIMEOUT, manager_at(addr, materials)).await;
    if !matches!(certificate, Ok(Ok(peer)) if peer.node_id == *node_id) {
        return ProbeResult::NoAnswer;
    }
    // The request needs another handshake, and a manager that was slow at the first one answers slowly too.
    let answer_max = ANSWER_TIMEOUT + began.elapsed() * 2;
    let credentials =
        Credentials::MemberTo { materials: materials.clone(), node_id: node_id.clone() };
    let Ok(channel) = swarm_transport::connect(addr, credentials) else {
        return ProbeResult::NoAnswer;
    };
    let mut dispatcher = DispatcherClient::new(channel);
    // Only a leader can answer that the session does not exist.
    let answer = timeout(answer_max, dispatcher.heartbeat(HeartbeatRequest::default())).await;
    match answer {
        Ok(Err(status)) if [Code::NotFound, Code::InvalidArgument].contains(&status.code()) => {
            ProbeResult::HasLeader
        }
        _ => ProbeResult::NoLeader,
    }
}

/// Whether the node at this address claims to be this manager. After a root rotation its certificate can't be verified.
pub(crate) async fn claims_to_be((node_id, addr): &Peer, organization: &str) -> bool {
    if !accepts_connections(addr).await {
        return false;
    }
    let claimed = timeout(CERTIFICATE_TIMEOUT, claimed_at(addr)).await;
    matches!(claimed, Ok(Ok(peer)) if peer.node_id == *node_id && peer.organization == organization)
}

/// Tells a slow manager from one that is gone, without waiting long for the latter.
async fn accepts_connections(addr: &str) -> bool {
    matches!(timeout(ACCEPT_TIMEOUT, TcpStream::connect(addr)).await, Ok(Ok(_)))
}

/// Asks all of these managers concurrently.
pub(crate) async fn ask_all(
    materials: &TlsMaterials,
    managers: &[Peer],
) -> Vec<(Peer, ProbeResult)> {
    let asked = managers.iter().map(async |peer| (peer.clone(), ask(materials, peer).await));
    join_all(asked).await
}

/// Tracks how long this node has been looking for the managers that it knows.
#[derive(Debug, Default)]
pub(crate) struct Search {
    since: Option<Instant>,
}

impl Search {
    /// Records that a session with the known managers has just ended.
    pub(crate) fn begin(&mut self, now: Instant) {
        self.since = Some(now);
    }

    /// Whether this node may join a swarm that does not list the managers that were asked.
    ///
    /// # Errors
    /// The reason to show users, if it may not.
    pub(crate) fn judge(
        &mut self,
        asked: &[(Peer, ProbeResult)],
        is_manager: bool,
        now: Instant,
    ) -> Result<(), AdmitError> {
        if let Some(((_, addr), _)) =
            asked.iter().find(|(_, result)| *result == ProbeResult::HasLeader)
        {
            self.begin(now);
            return Err(AdmitError::OwnSwarmHasLeader { witness: addr.clone() });
        }
        let since = *self.since.get_or_insert(now);
        let search_max = if is_manager { MANAGERS_SEARCH_MAX } else { WORKERS_SEARCH_MAX };
        if now.saturating_duration_since(since) < search_max {
            return Err(AdmitError::StillSearching);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peers(names: &str) -> Vec<Peer> {
        names.split_whitespace().map(|id| (id.to_owned(), format!("{id}:2377"))).collect()
    }

    #[test]
    fn a_majority_of_the_known_managers_means_the_same_swarm() {
        for (known, reported, own, left) in [
            ("1 2 3", "1 2 3", "w", ""),
            ("1 2 3", "1 2", "w", ""),
            ("1 2 3", "2 3 4 5", "w", ""),
            ("1 2 3", "1", "w", "2 3"),
            ("1 2 3", "new", "w", "1 2 3"),
            ("1", "new", "w", "1"),
            ("1 2", "1", "w", "2"),
            // The node is a manager itself: the only other one is all that is left of a majority.
            ("1 2", "1", "2", ""),
            ("1 2 3", "1", "3", "2"),
        ] {
            assert_eq!(
                left_out(&peers(known), &peers(reported), own),
                peers(left),
                "{known}: {reported}"
            );
        }
        // As after a join, when only an address is known.
        let joined = [(String::new(), "1:2377".to_owned())];
        assert!(left_out(&joined, &peers("2 3"), "w").is_empty());
    }

    #[test]
    fn joins_another_swarm_once_its_own_is_gone() {
        use ProbeResult::{HasLeader, NoAnswer, NoLeader};
        let start = Instant::now();
        let asked = |result| [(("2".to_owned(), "2:2377".to_owned()), result)];
        // Seconds since the last session ended, the state of the known manager, and whether this node joins the other
        // swarm.
        for (is_manager, steps) in [
            (false, &[(0, HasLeader, false), (3, NoLeader, false), (4, NoAnswer, true)][..]),
            (false, &[(60, NoAnswer, true)]),
            (true, &[(4, NoAnswer, false), (9, NoLeader, false), (10, NoAnswer, true)]),
            (true, &[(11, HasLeader, false), (12, NoAnswer, false), (21, NoAnswer, true)]),
        ] {
            let mut search = Search::default();
            search.begin(start);
            for (seconds, result, expect) in steps {
                let now = start + Duration::from_secs(*seconds);
                let judged = search.judge(&asked(*result), is_manager, now);
                assert_eq!(judged.is_ok(), *expect, "manager: {is_manager}, after {seconds} s");
            }
        }
    }
}
