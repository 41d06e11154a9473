//! Connects a member to the object store. Entries contain SwarmKit's `InternalRaftRequest`, snapshots its `Snapshot`.
//!
//! The store needs a proposer before the member exists, and the member needs a state machine with the store. So create
//! a [`RaftProposer`], then the store, then the node with a [`StoreMachine`], and finally call
//! [`RaftProposer::attach`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use prost::Message as _;
use prost::encoding::WireType;
use swarm_proto::v1::{ClusterSnapshot, RaftMember, Snapshot};
use swarm_store::{Fate, Proposal, ProposeError, Proposer, Store, Tables};
use tokio::sync::watch;

use crate::change::MemberChange;
use crate::driver::{
    Capture, Committed, Leadership, MachineError, RaftNode, StateMachine, apply_each,
};
use crate::error::RaftError;

/// Proposes the store's changes to the Raft group.
#[derive(Default)]
pub struct RaftProposer {
    node: OnceLock<RaftNode>,
}

impl RaftProposer {
    /// Sets the member that receives proposals. Further calls have no effect.
    pub fn attach(&self, node: RaftNode) {
        // Setting it twice would be a bug in the caller, and harmless: both belong to the same group.
        let _ = self.node.set(node);
    }
}

impl Proposer for RaftProposer {
    fn propose(&self, proposal: Proposal) -> Result<(), ProposeError> {
        let node = self.node.get().ok_or(ProposeError::NotLeader)?;
        node.submit(proposal.body, proposal.ticket)
            .map_err(|error| ProposeError::Closed(error.to_string()))
    }

    fn has_room_for(&self, bytes: usize) -> bool {
        self.node.get().is_none_or(|node| node.has_room_for(bytes as u64))
    }
}

/// The current and removed members of the group, according to the log. Shared with everything that needs their
/// addresses.
#[derive(Debug, Clone, Default)]
pub struct Members {
    content: Arc<Mutex<ClusterMembers>>,
    changes: Arc<watch::Sender<()>>,
}

#[derive(Debug, Default)]
struct ClusterMembers {
    members: BTreeMap<u64, RaftMember>,
    removed: BTreeSet<u64>,
}

impl Members {
    /// The members, by raft ID.
    pub fn list(&self) -> Vec<RaftMember> {
        self.with(|content| content.members.values().cloned().collect())
    }

    /// One member.
    pub fn get(&self, raft_id: u64) -> Option<RaftMember> {
        self.with(|content| content.members.get(&raft_id).cloned())
    }

    /// Whether a member with this raft ID was removed. Such an ID is never reused.
    pub fn is_removed(&self, raft_id: u64) -> bool {
        self.with(|content| content.removed.contains(&raft_id))
    }

    /// The raft IDs of all removed members.
    pub fn removed(&self) -> Vec<u64> {
        self.with(|content| content.removed.iter().copied().collect())
    }

    /// Notifies of every change.
    pub fn watch(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// Adds members that a manager reported to a member without a log, so that it can respond to them. The log will
    /// contain the same information and more. Known members are not changed.
    pub fn introduce(&self, members: Vec<RaftMember>) {
        self.with(|content| {
            for member in members {
                if !content.removed.contains(&member.raft_id) {
                    content.members.entry(member.raft_id).or_insert(member);
                }
            }
        });
        self.changes.send_replace(());
    }

    fn with<R>(&self, work: impl FnOnce(&mut ClusterMembers) -> R) -> R {
        work(&mut self.content.lock())
    }

    fn change(&self, change: MemberChange) {
        self.with(|content| match change {
            MemberChange::Added { id, context } | MemberChange::Updated { id, context } => {
                // A context in an unknown format still identifies a member, but without an address.
                let member = RaftMember::decode(context.as_slice()).unwrap_or_default();
                content.members.insert(id, RaftMember { raft_id: id, ..member });
            }
            MemberChange::Removed { id } => {
                content.members.remove(&id);
                content.removed.insert(id);
            }
        });
        self.changes.send_replace(());
    }

    fn to_snapshot(&self) -> ClusterSnapshot {
        ClusterSnapshot { members: self.list(), removed: self.removed() }
    }

    fn restore(&self, snapshot: ClusterSnapshot) {
        self.with(|content| {
            content.members =
                snapshot.members.into_iter().map(|member| (member.raft_id, member)).collect();
            content.removed = snapshot.removed.into_iter().collect();
        });
        self.changes.send_replace(());
    }
}

/// The store as a replicated state machine.
pub struct StoreMachine {
    store: Store,
    members: Members,
}

impl StoreMachine {
    /// Creates a state machine that applies the log to `store` and `members`.
    pub fn new(store: Store, members: Members) -> Self {
        Self { store, members }
    }
}

impl StateMachine for StoreMachine {
    fn apply(&mut self, entry: Committed<'_>) -> Result<(), MachineError> {
        match entry.ticket {
            Some(ticket) => self.store.committed(ticket),
            None => self.store.apply(entry.data)?,
        }
        Ok(())
    }

    fn apply_all(&mut self, entries: &[Committed<'_>]) -> Result<(), RaftError> {
        // An entry with a ticket has a writer on this member, which waits for its result.
        let can_batch = entries.len() > 1 && entries.iter().all(|entry| entry.ticket.is_none());
        if can_batch && self.store.apply_all(entries.iter().map(|entry| entry.data)).is_ok() {
            return Ok(());
        }
        // After an error nothing has changed, and this finds the entry that caused it.
        apply_each(self, entries)
    }

    fn snapshot_interval(&self) -> Option<u64> {
        let interval = self.store.cluster()?.spec.as_ref()?.raft.as_ref()?.snapshot_interval;
        (interval > 0).then_some(interval)
    }

    fn is_whole(&self, data: &[u8]) -> bool {
        // The empty message skips all fields, and fails if one reaches beyond the end.
        <()>::decode(data).is_ok()
    }

    fn membership(&mut self, _index: u64, change: MemberChange) {
        self.members.change(change);
    }

    fn leadership(&mut self, leadership: Leadership) {
        match leadership {
            Leadership::Gained { index } => self.store.became_leader(index),
            Leadership::Lost => self.store.lost_leadership(),
        }
    }

    fn decided(&mut self, ticket: u64, fate: Fate) {
        self.store.decided(ticket, fate);
    }

    fn stopped(&mut self) {
        self.store.abandon_undecided();
    }

    fn snapshot(&mut self) -> Capture {
        let membership = self.members.to_snapshot();
        let tables = self.store.view();
        Box::new(move || encode(&membership, &tables))
    }

    fn restore(&mut self, body: &[u8]) -> Result<(), MachineError> {
        let snapshot = Snapshot::decode(body)?;
        self.members.restore(snapshot.membership.unwrap_or_default());
        self.store.restore(snapshot.store.unwrap_or_default());
        Ok(())
    }
}

/// The fields of [`Snapshot`] for these objects.
const MEMBERSHIP_FIELD: u32 = 2;
const STORE_FIELD: u32 = 3;

/// Encodes a [`Snapshot`] directly from the objects. Building the message itself would copy all of them.
fn encode(membership: &ClusterSnapshot, tables: &Tables) -> Vec<u8> {
    let store_bytes = tables.encoded_len();
    let mut body = Vec::with_capacity(
        prost::encoding::message::encoded_len(MEMBERSHIP_FIELD, membership)
            + prost::encoding::key_len(STORE_FIELD)
            + prost::encoding::encoded_len_varint(store_bytes as u64)
            + store_bytes,
    );
    prost::encoding::message::encode(MEMBERSHIP_FIELD, membership, &mut body);
    prost::encoding::encode_key(STORE_FIELD, WireType::LengthDelimited, &mut body);
    prost::encoding::encode_varint(store_bytes as u64, &mut body);
    tables.encode_snapshot(&mut body);
    body
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{Service, Task};

    use super::*;

    #[test]
    fn a_snapshot_is_encoded_like_its_message() {
        let membership = ClusterSnapshot {
            members: vec![RaftMember {
                raft_id: 300,
                node_id: "me".into(),
                ..RaftMember::default()
            }],
            removed: vec![4],
        };
        let mut tables = Tables::default();
        for tasks in [0, 1, 1000] {
            for number in 0..tasks {
                let task = Task { id: format!("{number:05}"), slot: number, ..Task::default() };
                // Exists from the previous round.
                let _ = tables.create(task);
            }
            let message = Snapshot {
                membership: Some(membership.clone()),
                store: Some(tables.to_snapshot()),
                ..Snapshot::default()
            };
            let body = encode(&membership, &tables);
            assert_eq!(body, message.encode_to_vec());
            assert_eq!(body.capacity(), body.len(), "allocated once");
            assert_eq!(Snapshot::decode(body.as_slice()).expect("decodes"), message);
            let _ = tables.create(Service { id: format!("s{tasks}"), ..Service::default() });
        }
    }
}
