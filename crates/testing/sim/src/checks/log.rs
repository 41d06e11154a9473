//! State machine safety: every member applies the same entries in the same order (Raft, figure 3).

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use prost::Message as _;
use swarm_proto::v1::{RaftMember, Snapshot};
use swarm_raft::{Capture, Committed, Leadership, MachineError, MemberChange, StateMachine};
use swarm_store::{Commit, Store};

use super::roles::{Certified, check_leave};
use crate::violation::{Violation, violation};

/// The committed entries, as the first member that applied them saw them. Clones share the state.
#[derive(Debug, Clone, Default)]
pub(crate) struct CommittedLog {
    content: Arc<Mutex<Content>>,
}

#[derive(Debug, Default)]
struct Content {
    entries: BTreeMap<u64, (u64, u64)>,
    certified: Certified,
    violation: Option<Violation>,
}

impl CommittedLog {
    pub(crate) fn violation(&self) -> Option<Violation> {
        self.content().violation.clone()
    }

    /// The number of entries that any member applied.
    pub(crate) fn len(&self) -> usize {
        self.content().entries.len()
    }

    /// Wraps a state machine to check what it applies.
    pub(crate) fn watch(
        &self,
        member: u64,
        machine: Box<dyn StateMachine>,
        store: Store,
    ) -> Box<dyn StateMachine> {
        let members = BTreeMap::new();
        Box::new(Watched { log: self.clone(), member, applied: 0, machine, store, members })
    }

    /// Records the certificates that a commit issues.
    pub(crate) fn certify(&self, commit: &Commit) {
        self.content().certified.see(commit);
    }

    /// Checks a member that joins, when another member learns of it.
    fn check_join(&self, joins: &RaftMember, store: &Store) {
        let content = &mut *self.content();
        if let Err(violation) = content.certified.check_join(&store.view(), joins) {
            content.violation.get_or_insert(violation);
        }
    }

    fn see(&self, member: u64, entry: &Committed<'_>) {
        let mut hasher = DefaultHasher::new();
        entry.data.hash(&mut hasher);
        let seen = (entry.term, hasher.finish());
        let content = &mut *self.content();
        let first = *content.entries.entry(entry.index).or_insert(seen);
        if first != seen {
            let violation = violation!(
                "committed logs agree: member {member} applies another entry at {} (term {}, first seen in term {})",
                entry.index,
                entry.term,
                first.0
            );
            content.violation.get_or_insert(violation);
        }
    }

    fn fail(&self, violation: Violation) {
        self.content().violation.get_or_insert(violation);
    }

    fn content(&self) -> MutexGuard<'_, Content> {
        self.content.lock()
    }
}

struct Watched {
    log: CommittedLog,
    member: u64,
    applied: u64,
    machine: Box<dyn StateMachine>,
    store: Store,
    /// The nodes of the members in the log. Other managers may have reported newer ones.
    members: BTreeMap<u64, String>,
}

impl StateMachine for Watched {
    fn apply(&mut self, entry: Committed<'_>) -> Result<(), MachineError> {
        self.log.see(self.member, &entry);
        if entry.index <= self.applied {
            self.log.fail(violation!(
                "entries are applied once and in order: member {} applies {} after {}",
                self.member,
                entry.index,
                self.applied
            ));
        }
        self.applied = entry.index;
        let before = self.store.view();
        self.machine.apply(entry)?;
        if let Err(violation) = check_leave(&before, &self.store.view(), &self.members) {
            self.log.fail(violation);
        }
        Ok(())
    }

    fn membership(&mut self, index: u64, change: MemberChange) {
        match &change {
            MemberChange::Added { id, context } | MemberChange::Updated { id, context } => {
                let member = RaftMember::decode(context.as_slice()).unwrap_or_default();
                if matches!(change, MemberChange::Added { .. }) {
                    self.log.check_join(&member, &self.store);
                }
                self.members.insert(*id, member.node_id);
            }
            MemberChange::Removed { id } => drop(self.members.remove(id)),
        }
        self.machine.membership(index, change);
    }

    fn leadership(&mut self, leadership: Leadership) {
        self.machine.leadership(leadership);
    }

    fn snapshot(&mut self) -> Capture {
        self.machine.snapshot()
    }

    fn restore(&mut self, body: &[u8]) -> Result<(), MachineError> {
        let membership = Snapshot::decode(body)?.membership.unwrap_or_default();
        let members = membership.members.into_iter();
        self.members = members.map(|member| (member.raft_id, member.node_id)).collect();
        self.machine.restore(body)
    }
}
