//! Membership changes as stored in entries, with etcd's numbering.
//!
//! The `raft` crate numbers them differently: its type 2 adds a learner, etcd's type 2 updates a member, which SwarmKit
//! uses when an address changes. So entries are not read with the crate's types. There are no learners: no version of
//! SwarmKit or of ours adds one.

use prost::Message as _;
use raft::eraftpb::{self, ConfState, Entry, EntryType};
use swarm_proto::raftpb::{ConfChange, ConfChangeType};

/// A membership change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberChange {
    /// A voter joined, or has a new address.
    Added {
        /// Its raft ID.
        id: u64,
        /// The member's data: an encoded `RaftMember`.
        context: Vec<u8>,
    },
    /// A member's data changed.
    Updated {
        /// Its raft ID.
        id: u64,
        /// The new data.
        context: Vec<u8>,
    },
    /// A member left. Its ID is never reused.
    Removed {
        /// Its raft ID.
        id: u64,
    },
}

impl MemberChange {
    /// The change in an entry; `None` if it holds none that any version makes.
    pub(crate) fn of(entry: &Entry) -> Option<Self> {
        if entry.get_entry_type() != EntryType::EntryConfChange {
            return None;
        }
        let change = ConfChange::decode(entry.data.as_ref()).ok()?;
        let id = change.node_id();
        let context = change.context().to_vec();
        match ConfChangeType::try_from(change.r#type.unwrap_or_default()).ok()? {
            ConfChangeType::ConfChangeAddNode => Some(Self::Added { id, context }),
            ConfChangeType::ConfChangeUpdateNode => Some(Self::Updated { id, context }),
            ConfChangeType::ConfChangeRemoveNode => Some(Self::Removed { id }),
            ConfChangeType::ConfChangeAddLearnerNode => None,
        }
    }

    /// An entry with this change.
    pub(crate) fn entry(&self, index: u64, term: u64) -> Entry {
        let mut entry = Entry { index, term, ..Entry::default() };
        entry.set_entry_type(EntryType::EntryConfChange);
        entry.data = protobuf::Message::write_to_bytes(&self.to_raft())
            .expect("a change is written into memory and has no required fields")
            .into();
        entry
    }

    /// The change in the form that the `raft` crate proposes and applies.
    ///
    /// An update is written as an addition, which does not affect votes and which SwarmKit treats as an update. Older
    /// versions of ours use the crate's numbering, so etcd's number for an update would make them turn the member into
    /// a learner.
    pub(crate) fn to_raft(&self) -> eraftpb::ConfChange {
        let (kind, id, context) = match self {
            Self::Added { id, context } | Self::Updated { id, context } => {
                (eraftpb::ConfChangeType::AddNode, *id, context.clone())
            }
            Self::Removed { id } => (eraftpb::ConfChangeType::RemoveNode, *id, Vec::new()),
        };
        let mut change =
            eraftpb::ConfChange { node_id: id, context: context.into(), ..Default::default() };
        change.set_change_type(kind);
        change
    }
}

/// Turns a snapshot's learners back into voters: an older version of ours made members learners when their address
/// changed.
pub(crate) fn restore_voters(members: &mut ConfState) {
    let learners = std::mem::take(&mut members.learners);
    for id in learners {
        if !members.voters.contains(&id) {
            members.voters.push(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(kind: i32) -> Entry {
        let change = ConfChange {
            id: Some(5),
            r#type: Some(kind),
            node_id: Some(7),
            context: Some(b"c".to_vec()),
        };
        let mut entry = Entry { data: change.encode_to_vec().into(), ..Entry::default() };
        entry.set_entry_type(EntryType::EntryConfChange);
        entry
    }

    #[test]
    fn changes_are_read_with_etcd_s_numbers() {
        let context = b"c".to_vec();
        let added = MemberChange::Added { id: 7, context: context.clone() };
        for (kind, expect) in [
            (0, Some(added.clone())),
            (1, Some(MemberChange::Removed { id: 7 })),
            (2, Some(MemberChange::Updated { id: 7, context: context.clone() })),
            (3, None),
            (4, None),
        ] {
            assert_eq!(MemberChange::of(&entry(kind)), expect, "{kind}");
        }
        assert_eq!(MemberChange::of(&Entry { data: vec![1].into(), ..Entry::default() }), None);
        for (change, read) in [
            (added.clone(), added.clone()),
            (MemberChange::Updated { id: 7, context }, added),
            (MemberChange::Removed { id: 7 }, MemberChange::Removed { id: 7 }),
        ] {
            assert_eq!(MemberChange::of(&change.entry(3, 2)), Some(read));
        }
    }

    /// Checks which numbers both have in common, and that no others differ.
    #[test]
    fn the_raft_crate_has_etcd_s_numbers_except_for_membership_changes() {
        use eraftpb::{EntryType, MessageType};
        use protobuf::ProtobufEnum as _;
        use swarm_proto::raftpb;
        let plain = |name: &str| name.to_lowercase().replace('_', "");
        // The crate spells out some names.
        let full_name = |name: &str| {
            let short = [("response", "resp"), ("append", "app"), ("requestvote", "vote")];
            let more = [("requestprevote", "prevote"), ("propose", "prop"), ("snapshot", "snap")];
            let shortened = short.iter().chain(&more);
            shortened.fold(plain(name), |name, (long, short)| name.replace(long, short))
        };
        for kind in MessageType::values() {
            let theirs = raftpb::MessageType::try_from(kind.value()).expect("is known");
            assert_eq!(full_name(&format!("{kind:?}")), plain(theirs.as_str_name()));
        }
        for kind in EntryType::values() {
            let theirs = raftpb::EntryType::try_from(kind.value()).expect("is known");
            assert_eq!(full_name(&format!("{kind:?}")), plain(theirs.as_str_name()));
        }
    }
}
