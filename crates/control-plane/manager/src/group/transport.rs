//! Sends messages to the other members. Each has two bounded queues, see [`Lane`].
//!
//! Mirrors SwarmKit's `manager/state/raft/transport`. Addresses come from the group's log, unless a member has reported
//! a newer one with its certificate. The module `service` receives messages.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use swarm_ca::TlsMaterials;
use swarm_raft::{Members, Outgoing, RaftNode, Transport};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tracing::info;

use super::contact::{self, Contact, Kind};
use super::fallbacks::Fallbacks;
use super::heartbeats::HeartbeatNumber;
use super::lane::Lane;
use super::last_seen::{LastSeen, Sighting};
use super::sender::Sender;
use super::transport_state::{Peer, TransportState};

/// The queues and connections to all members.
#[derive(Clone)]
pub(crate) struct PeerTransport {
    shared: Arc<TransportState>,
}

impl PeerTransport {
    /// Creates a transport to the members in the log, which runs on this runtime.
    pub(crate) fn new(
        members: Members,
        materials: TlsMaterials,
        own_addr: String,
        runtime: Handle,
    ) -> Self {
        let shared = TransportState {
            members,
            materials,
            own_addr: Mutex::new(own_addr),
            fallbacks: Fallbacks::default(),
            runtime,
            node: OnceLock::new(),
            peers: Mutex::default(),
            reported: Mutex::default(),
            denials: LastSeen::default(),
            removed: watch::Sender::new(false),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Reports the results of deliveries to this Raft node from now on.
    pub(crate) fn attach(&self, node: RaftNode) {
        // Only a caller's mistake could set it twice, and then both would be the same member.
        let _ = self.shared.node.set(node);
    }

    /// Whether a member is reachable.
    pub(crate) fn is_active(&self, raft_id: u64) -> bool {
        self.active_since(raft_id).is_some()
    }

    /// The member that has been reachable for the longest time, apart from the `excluded` ones.
    pub(crate) fn longest_active(&self, excluded: &[u64]) -> Option<u64> {
        let ids: Vec<u64> = self.shared.peers().keys().copied().collect();
        ids.into_iter()
            .filter(|id| self.shared.members.get(*id).is_some() && !excluded.contains(id))
            .filter_map(|id| Some((self.active_since(id)?, id)))
            .min()
            .map(|(_, id)| id)
    }

    /// Records the address that a member has reported with its certificate.
    pub(crate) fn set_address(&self, raft_id: u64, addr: &str) {
        let mut reported = self.shared.reported.lock();
        let known = reported.get(&raft_id).cloned();
        let known = known.or_else(|| self.shared.members.get(raft_id).map(|member| member.addr));
        if known.as_deref() == Some(addr) {
            return;
        }
        info!(raft.id = raft_id, addr, "a manager has a new address");
        reported.insert(raft_id, addr.to_owned());
    }

    /// Records that a member has answered a heartbeat.
    pub(super) fn note_answer(&self, raft_id: u64, number: HeartbeatNumber) {
        if let Some(peer) = self.shared.peers().get(&raft_id) {
            peer.contact.heartbeats.lock().note_answer(number, Instant::now());
        }
    }

    /// Sets the address that this member reports, before its first message.
    pub(crate) fn set_own_address(&self, addr: &str) {
        addr.clone_into(&mut self.shared.own_addr.lock());
    }

    /// The address that a member advertises.
    pub(super) fn advertised_address(&self, raft_id: u64) -> Option<String> {
        self.shared.advertised_address(raft_id)
    }

    pub(super) fn fallbacks(&self) -> &Fallbacks {
        &self.shared.fallbacks
    }

    /// The address at which this manager reaches a member.
    pub(crate) fn address(&self, raft_id: u64) -> Option<String> {
        self.shared.address(raft_id)
    }

    /// The node of a member.
    pub(crate) fn node_id(&self, raft_id: u64) -> Option<String> {
        self.shared.node_id(raft_id)
    }

    /// Records that at this member's address, this one is said to be removed.
    pub(crate) fn note_denial(&self, raft_id: u64) {
        self.shared.note_denial(raft_id);
    }

    /// The members at whose addresses this one is currently said to be removed.
    pub(crate) fn denials(&self) -> BTreeMap<u64, Sighting> {
        self.shared.denials.recent(Instant::now())
    }

    /// Waits for the next denial.
    pub(crate) async fn denied(&self) {
        self.shared.denials.next().await;
    }

    /// Becomes true once it is certain that this member was removed.
    pub(crate) fn removed(&self) -> watch::Receiver<bool> {
        self.shared.removed.subscribe()
    }

    /// Records that this member was removed.
    pub(crate) fn note_removed(&self) {
        self.shared.note_removed();
    }

    /// Connects to the members other than `own`, and drops the connections to removed ones.
    pub(crate) fn follow_members(&self, own: u64) {
        let members = &self.shared.members;
        let mut peers = self.shared.peers();
        peers.retain(|id, _| !members.is_removed(*id));
        for member in members.list().into_iter().filter(|member| member.raft_id != own) {
            peers.entry(member.raft_id).or_insert_with(|| self.peer(member.raft_id));
        }
    }

    /// What is known of another member.
    pub(super) fn contact(&self, raft_id: u64) -> Option<Arc<Contact>> {
        self.shared.peers().get(&raft_id).map(|peer| peer.contact.clone())
    }

    /// Closes all connections.
    pub(crate) fn close(&self) {
        self.shared.peers().clear();
    }

    fn active_since(&self, raft_id: u64) -> Option<Instant> {
        self.shared.peers().get(&raft_id)?.contact.active_since(Instant::now())
    }

    fn peer(&self, raft_id: u64) -> Peer {
        let contact = Arc::new(Contact::default());
        let start = |lane: Lane| {
            let (queue, messages) = mpsc::channel(lane.waiting_max());
            let sender = Sender::new(self.shared.clone(), raft_id, lane, contact.clone(), messages);
            (queue, self.shared.runtime.spawn(sender.run()).abort_handle())
        };
        let (small, small_task) = start(Lane::Small);
        let (bulk, bulk_task) = start(Lane::Bulk);
        Peer { small, bulk, contact, tasks: [small_task, bulk_task] }
    }
}

impl Transport for PeerTransport {
    /// Stock managers don't vote while they have a leader, so an early election needs a majority of ours.
    fn is_slow_leader(&self, leader: u64) -> bool {
        let kind = |id| self.shared.peers().get(&id).map_or_default(|peer| peer.contact.kind());
        let members = || self.shared.members.list().into_iter().map(|it| kind(it.raft_id));
        kind(leader) == Kind::Stock && !contact::are_ours_a_majority(members())
    }

    fn is_serial(&self, member: u64) -> bool {
        self.contact(member).is_some_and(|contact| contact.kind() == Kind::Stock)
    }

    fn round_trip(&self) -> Duration {
        self.shared.peers().values().map(|peer| peer.contact.round_trip()).max().unwrap_or_default()
    }

    fn flush_time(&self) -> Duration {
        let peers = self.shared.peers();
        peers.values().map(|peer| peer.contact.disk().flush_time).max().unwrap_or_default()
    }

    fn send(&self, messages: Vec<Outgoing>) {
        let mut peers = self.shared.peers();
        for message in messages {
            let to = message.to;
            if self.shared.members.is_removed(to) {
                continue;
            }
            let peer = peers.entry(to).or_insert_with(|| self.peer(to));
            let queue = match Lane::of(&message.body) {
                Lane::Small => &peer.small,
                Lane::Bulk => &peer.bulk,
            };
            if let Err(mpsc::error::TrySendError::Full(lost)) = queue.try_send(message) {
                self.shared.lost(to, lost.is_snapshot);
            }
        }
    }
}
