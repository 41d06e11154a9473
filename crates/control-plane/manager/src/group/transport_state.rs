//! The state of the transport: the other members' queues, their addresses, and what their answers say of this member.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use parking_lot::{Mutex, MutexGuard};
use swarm_ca::TlsMaterials;
use swarm_raft::{Members, Outgoing, RaftNode};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;

use super::contact::Contact;
use super::fallbacks::Fallbacks;
use super::last_seen::LastSeen;

/// The state that the transport shares with its senders.
pub(super) struct TransportState {
    pub(super) members: Members,
    pub(super) materials: TlsMaterials,
    /// This member's address for the others.
    pub(super) own_addr: Mutex<String>,
    pub(super) runtime: Handle,
    pub(super) node: OnceLock<RaftNode>,
    pub(super) peers: Mutex<BTreeMap<u64, Peer>>,
    /// Addresses that the members reported themselves. They are newer than those in the log.
    pub(super) reported: Mutex<BTreeMap<u64, String>>,
    pub(super) fallbacks: Fallbacks,
    /// Members at whose addresses this one is said to be removed.
    pub(super) denials: LastSeen,
    pub(super) removed: watch::Sender<bool>,
}

/// The queues and tasks for one member.
pub(super) struct Peer {
    pub(super) small: mpsc::Sender<Outgoing>,
    pub(super) bulk: mpsc::Sender<Outgoing>,
    pub(super) contact: Arc<Contact>,
    pub(super) tasks: [AbortHandle; 2],
}

impl Drop for Peer {
    fn drop(&mut self) {
        self.tasks.iter().for_each(AbortHandle::abort);
    }
}

impl TransportState {
    pub(super) fn address(&self, raft_id: u64) -> Option<String> {
        Some(self.fallbacks.instead_of(raft_id, self.advertised_address(raft_id)?))
    }

    pub(super) fn advertised_address(&self, raft_id: u64) -> Option<String> {
        let reported = self.reported.lock();
        reported
            .get(&raft_id)
            .cloned()
            .or_else(|| self.members.get(raft_id).map(|member| member.addr))
            .filter(|addr| !addr.is_empty())
    }

    /// The node of a member.
    pub(super) fn node_id(&self, raft_id: u64) -> Option<String> {
        self.members.get(raft_id).map(|member| member.node_id).filter(|id| !id.is_empty())
    }

    /// Reports that a message was lost.
    pub(super) fn lost(&self, raft_id: u64, is_snapshot: bool) {
        let Some(node) = self.node.get() else { return };
        // A member that has stopped needs no reports.
        if is_snapshot {
            let _ = node.report_snapshot(raft_id, false);
        }
        let _ = node.report_unreachable(raft_id);
    }

    /// Reports whether a snapshot has arrived.
    pub(super) fn report_snapshot(&self, raft_id: u64, has_arrived: bool) {
        if let Some(node) = self.node.get() {
            // A member that has stopped needs no reports.
            let _ = node.report_snapshot(raft_id, has_arrived);
        }
    }

    pub(super) fn note_denial(&self, raft_id: u64) {
        let node_id = self.node_id(raft_id).unwrap_or_default();
        let addr = self.address(raft_id).unwrap_or_default();
        self.denials.note(raft_id, &node_id, &addr, Instant::now());
    }

    /// Records that a member accepts this one's messages.
    pub(super) fn note_contact(&self, raft_id: u64) {
        self.denials.remove(raft_id);
    }

    pub(super) fn note_removed(&self) {
        self.removed.send_if_modified(|removed| !std::mem::replace(removed, true));
    }

    // The map is consistent even after a panic.
    pub(super) fn peers(&self) -> MutexGuard<'_, BTreeMap<u64, Peer>> {
        self.peers.lock()
    }
}
