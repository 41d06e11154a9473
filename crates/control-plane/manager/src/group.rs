//! This manager's part in the managers' Raft group: sending and receiving messages, joining and leaving, and the
//! group's status for clients.
//!
//! ```text
//!   RaftNode ── transport ── sender ══ Raft ══> service ──> RaftNode
//!   a new manager ── joining ══ RaftMembership ══> membership ──> RaftNode (a change of the members)
//! ```
//!
//! Mirrors the gRPC half of SwarmKit's `manager/state/raft`. The crate `raft` implements the algorithm and the log.
//! `role_manager` reconciles the members with the nodes' roles.

mod applicant;
pub(crate) mod broken_streams;
pub(crate) mod canvass;
mod chunks;
mod connection;
mod contact;
mod denial;
mod disk;
pub(crate) mod fallbacks;
mod headers;
pub(crate) mod health;
mod heartbeats;
pub(crate) mod joining;
mod lane;
mod last_seen;
mod membership;
mod merge;
mod raft_runtime;
mod receipts;
mod sender;
mod service;
mod transport;
mod transport_state;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures::future::join_all;
use prost::Message as _;
use swarm_ca::TlsMaterials;
use swarm_proto::Channel;
use swarm_proto::raftpb::{Message, MessageType};
use swarm_proto::timestamp::from_duration;
use swarm_proto::v1::raft_client::RaftClient;
use swarm_proto::v1::raft_member_status::Reachability;
use swarm_proto::v1::{
    ManagerStatus, ManagerTiming, Node, ProcessRaftMessageRequest, RaftMember as Member,
    ResolveAddressRequest,
};
use swarm_raft::{MemberChange, Members, Patience, RaftError, RaftNode};
use swarm_store::Store;
use swarm_transport::Credentials;
use tokio::sync::{Mutex, Notify};
use tokio::time::timeout;
use tonic::Code;

use crate::control::{RaftMember, RaftMembership};
use crate::roles;
pub use chunks::{Assembly, split};
pub(crate) use connection::member_to;
pub(crate) use denial::is_removal;
use disk::DiskState;
pub use lane::Lane;
pub(crate) use last_seen::{LastSeen, Sighting};
pub(crate) use membership::MembershipService;
pub(crate) use raft_runtime::{RaftRuntime, raise_thread_priority};
pub use receipts::IN_FLIGHT_MAX;
pub(crate) use service::RaftService;
pub(crate) use transport::PeerTransport;

// The limits are those of a local swarm, see `Group::patience`.
/// How long to wait for a majority to accept a membership change.
const CHANGE_MAX: Duration = Duration::from_secs(5);
/// The delay between attempts while another change is pending.
const CHANGE_PAUSE: Duration = Duration::from_millis(50);
/// A reachable member answers within this time.
const QUERY_MAX: Duration = Duration::from_secs(1);
/// A new leader is elected within this time.
const TRANSFER_MAX: Duration = Duration::from_secs(2);

/// The connections on which the last questions were answered, by address. A handshake costs as much as ten questions.
pub(crate) type Channels = BTreeMap<String, Channel>;

/// This manager's view of the group. Clones share it.
#[derive(Clone)]
pub(crate) struct Group {
    pub(crate) members: Members,
    pub(crate) transport: PeerTransport,
    pub(crate) store: Store,
    pub(crate) materials: TlsMaterials,
    node: Arc<OnceLock<RaftNode>>,
    /// Held during membership changes, so that there is only one at a time.
    changing: Arc<Mutex<()>>,
    /// Notified when an unknown member sends messages. The other managers may know more.
    pub(crate) doubts: Arc<Notify>,
    /// Removed members that still lead other members. Those were left behind, for example by `--force-new-cluster`, and
    /// have a majority.
    pub(crate) former_leaders: Arc<LastSeen>,
}

impl Group {
    /// The address at which this manager reaches a member.
    pub(crate) fn address_of(&self, member: &Member) -> String {
        self.transport.address(member.raft_id).unwrap_or_else(|| member.addr.clone())
    }

    pub(crate) fn new(
        members: Members,
        transport: PeerTransport,
        store: Store,
        materials: TlsMaterials,
    ) -> Self {
        Self {
            members,
            transport,
            store,
            materials,
            node: Arc::default(),
            changing: Arc::default(),
            doubts: Arc::default(),
            former_leaders: Arc::default(),
        }
    }

    /// Connects this object to the Raft node, once this manager is a member.
    pub(crate) fn attach(&self, node: RaftNode) {
        self.transport.attach(node.clone());
        // Only a caller's mistake could set it twice, and then both would be the same member.
        let _ = self.node.set(node);
    }

    /// The Raft node. None if this manager is not a member yet.
    pub(crate) fn node(&self) -> Option<&RaftNode> {
        self.node.get()
    }

    /// Whether this manager is the leader and accepts writes.
    pub(crate) fn is_leading(&self) -> bool {
        self.node().is_some_and(|node| node.status().serving)
    }

    /// How much longer than in a local swarm time limits must be, given the round trips and the disk.
    pub(crate) fn patience(&self) -> Patience {
        self.node().map_or_default(|node| node.watch().borrow().patience)
    }

    /// The state of this member's disk.
    fn disk(&self) -> DiskState {
        self.node().map_or_default(|node| DiskState::of(&node.watch().borrow()))
    }

    /// The state of any member's disk, as far as this one knows.
    fn disk_of(&self, raft_id: u64) -> DiskState {
        if self.node().is_some_and(|node| node.status().id == raft_id) {
            return self.disk();
        }
        self.transport.contact(raft_id).map_or_default(|contact| contact.disk())
    }

    /// Whether a member can't vote or store entries, because its disk is stuck.
    pub(crate) fn is_stuck(&self, raft_id: u64) -> bool {
        self.disk_of(raft_id).is_stuck
    }

    /// Probes whether the member's machine is off or cut off, so that waiting for it is in vain.
    pub(crate) async fn is_cut_off(&self, raft_id: u64) -> bool {
        let Some(addr) = self.transport.address(raft_id) else { return false };
        health::is_cut_off(&addr, self.patience().limit(health::CONNECT_MAX)).await
    }

    /// The round trip to each member, and the state of its disk. This member has no round trip to itself.
    pub(crate) fn timings(&self) -> Vec<ManagerTiming> {
        let timing = |member: Member| {
            let contact = self.transport.contact(member.raft_id).unwrap_or_default();
            let disk = self.disk_of(member.raft_id);
            ManagerTiming {
                node_id: member.node_id,
                round_trip: Some(from_duration(contact.median_round_trip())),
                slow_round_trip: Some(from_duration(contact.round_trip())),
                flush_time: Some(from_duration(disk.flush_time)),
                is_disk_stuck: disk.is_stuck,
            }
        };
        self.members.list().into_iter().map(timing).collect()
    }

    /// Whether this member is not the leader and knows of none.
    pub(crate) fn is_leaderless(&self) -> bool {
        self.node().is_some_and(|node| node.status().leader.is_none())
    }

    /// Asks the other members for this member's address. Those that do not know this member say so.
    pub(crate) async fn ask_if_known(&self, own: u64, channels: &mut Channels) {
        let is_unknown = |mut client: RaftClient<Channel>, _| async move {
            let answer = client.resolve_address(ResolveAddressRequest { raft_id: own }).await;
            answer.is_err_and(|refusal| refusal.code() == Code::NotFound)
        };
        self.collect_denials(own, channels, is_unknown).await;
    }

    /// Sends the other members an empty proposal, which they ignore. Those that have removed this member say so.
    pub(crate) async fn ask_if_removed(&self, own: u64, channels: &mut Channels) {
        let is_removed = |mut client: RaftClient<Channel>, to| async move {
            let mut message = Message { from: Some(own), to: Some(to), ..Message::default() };
            message.set_type(MessageType::MsgProp);
            let answer = client
                .process_raft_message(ProcessRaftMessageRequest { message: Some(message) })
                .await;
            answer.is_err_and(|refusal| denial::denies_membership(&refusal))
        };
        self.collect_denials(own, channels, is_removed).await;
    }

    /// Calls `denies` with a client and the Raft ID of each other member but the leader, and records the denials.
    async fn collect_denials<F: Future<Output = bool>>(
        &self,
        own: u64,
        channels: &mut Channels,
        denies: impl Fn(RaftClient<Channel>, u64) -> F,
    ) {
        // The leader's heartbeats show that it knows this member.
        let leader = self.node().and_then(|node| node.status().leader);
        let is_asked = |member: &Member| member.raft_id != own && Some(member.raft_id) != leader;
        let others = self.members.list().into_iter().filter(is_asked);
        let known = &std::mem::take(channels);
        let asked = others.map(async |member| {
            let addr = self.transport.address(member.raft_id)?;
            let credentials = Credentials::Member(self.materials.clone());
            let channel = known.get(&addr).cloned();
            let channel = channel.or_else(|| swarm_transport::connect(&addr, credentials).ok())?;
            let query = denies(RaftClient::new(channel.clone()), member.raft_id);
            let is_denied = timeout(self.patience().limit(QUERY_MAX), query).await.ok()?;
            if is_denied {
                self.transport.note_denial(member.raft_id);
            }
            Some((addr, channel))
        });
        channels.extend(join_all(asked).await.into_iter().flatten());
    }

    /// The member on this node.
    pub(crate) fn member_of(&self, node_id: &str) -> Option<Member> {
        self.members.list().into_iter().find(|member| member.node_id == node_id)
    }

    /// Whether the others would have a quorum without this member.
    pub(crate) fn can_remove(&self, raft_id: u64) -> bool {
        let Some(node) = self.node() else { return false };
        let status = node.status();
        let is_active = |id: u64| id == status.id || self.transport.is_active(id);
        roles::can_remove(&status.voters, raft_id, is_active)
    }

    /// Removes a member, unless the others would lose their quorum.
    pub(crate) async fn remove(&self, raft_id: u64) -> Result<(), ChangeError> {
        let _changing = self.changing.lock().await;
        self.remove_now(raft_id).await
    }

    /// Updates this member's address in the log. Only for the leader, which does not ask others to do it.
    pub(crate) async fn update_address(&self, own: &Member) -> Result<(), ChangeError> {
        let _changing = self.changing.lock().await;
        let context = own.encode_to_vec();
        self.change(MemberChange::Updated { id: own.raft_id, context }).await
    }

    /// Like [`Group::remove`]. The caller holds `changing`.
    async fn remove_now(&self, raft_id: u64) -> Result<(), ChangeError> {
        if self.members.get(raft_id).is_none() {
            return Ok(());
        }
        if !self.can_remove(raft_id) {
            return Err(ChangeError::Quorum);
        }
        self.change(MemberChange::Removed { id: raft_id }).await
    }

    /// Commits one change. The caller holds `changing`.
    async fn change(&self, change: MemberChange) -> Result<(), ChangeError> {
        let node = self.node().ok_or(ChangeError::NoMember)?;
        let deadline = Instant::now() + self.patience().limit(CHANGE_MAX);
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let answer = timeout(left, node.propose_change(change.clone())).await;
            match answer {
                Ok(Ok(Ok(_))) => return Ok(()),
                Ok(Ok(Err(RaftError::ConfChangePending | RaftError::ProposalDropped))) => {
                    tokio::time::sleep(CHANGE_PAUSE).await;
                }
                Ok(Ok(Err(RaftError::NotLeader { .. } | RaftError::LeadershipLost))) => {
                    return Err(ChangeError::LostLeadership);
                }
                Ok(_) => return Err(ChangeError::NoMember),
                Err(_) => return Err(ChangeError::Timeout),
            }
        }
    }

    /// The Raft IDs of the members that are stock engines.
    pub(crate) fn stock_members(&self) -> Vec<u64> {
        let tables = self.store.view();
        let is_stock = |member: &Member| {
            tables.get::<Node>(&member.node_id).is_some_and(|node| node.is_stock_engine())
        };
        self.members.list().into_iter().filter(is_stock).map(|member| member.raft_id).collect()
    }

    /// Transfers leadership to the member that has been reachable for the longest time. Waits until the transfer is
    /// complete.
    pub(crate) async fn transfer_leadership(&self) -> bool {
        self.transfer_leadership_except(&[]).await
    }

    /// Like [`Group::transfer_leadership`], but to none of the `excluded` members.
    pub(crate) async fn transfer_leadership_except(&self, excluded: &[u64]) -> bool {
        let Some(node) = self.node() else { return false };
        let status = node.status();
        let successor =
            self.transport.longest_active(excluded).filter(|id| status.voters.contains(id));
        let Some(successor) = successor.filter(|_| status.leader == Some(status.id)) else {
            return false;
        };
        if node.transfer_leadership(successor).is_err() {
            return false;
        }
        let mut status_changes = node.watch();
        let moved = status_changes
            .wait_for(|now| now.leader.is_some_and(|id| id != status.id) || now.stopped);
        matches!(timeout(self.patience().limit(TRANSFER_MAX), moved).await, Ok(Ok(_)))
    }
}

/// Why a membership change failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ChangeError {
    /// The others would have no quorum.
    #[error("raft: member cannot be removed, because removing it may result in loss of quorum")]
    Quorum,
    /// This manager is not a member yet, or no longer one.
    #[error("raft: node is not yet part of a raft cluster")]
    NoMember,
    /// This manager is not the leader.
    #[error("raft: failed to process the request: node lost leader status")]
    LostLeadership,
    /// No majority answered.
    #[error("a majority of the managers did not answer in time")]
    Timeout,
}

impl RaftMembership for Group {
    fn members(&self) -> Vec<RaftMember> {
        let Some(node) = self.node() else { return Vec::new() };
        let status = node.status();
        let to_raft_member = |member: Member| {
            let id = member.raft_id;
            let is_reachable = id == status.id || self.transport.is_active(id);
            let reachability =
                if is_reachable { Reachability::Reachable } else { Reachability::Unreachable };
            RaftMember {
                node_id: member.node_id.into(),
                status: ManagerStatus {
                    raft_id: id,
                    addr: self.transport.address(id).unwrap_or(member.addr),
                    leader: status.leader == Some(id),
                    reachability: reachability.into(),
                },
            }
        };
        self.members.list().into_iter().map(to_raft_member).collect()
    }

    fn can_remove(&self, raft_id: u64) -> bool {
        Group::can_remove(self, raft_id)
    }
}
