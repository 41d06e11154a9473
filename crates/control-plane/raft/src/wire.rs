//! Encodes and decodes Raft messages, and creates the first entries of a new group.
//!
//! The `raft` crate's `eraftpb` has the same field numbers as etcd's messages, so etcd's Raft, and therefore
//! SwarmKit's, can read these bytes. [`crate::change`] handles the one exception. Other crates see only bytes or
//! `swarm_proto::raftpb`, never `eraftpb`.

use protobuf::Message as _;
use raft::eraftpb::{Entry, HardState, Message};

use crate::change::{MemberChange, restore_voters};
use crate::error::RaftError;

/// An initial member of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// Its raft ID, never 0.
    pub id: u64,
    /// The member's data, which every member gets: an encoded `RaftMember`.
    pub context: Vec<u8>,
}

/// Decodes a peer's message.
///
/// # Errors
/// [`RaftError::BadMessage`].
pub fn decode(bytes: &[u8]) -> Result<Message, RaftError> {
    let mut message = Message::parse_from_bytes(bytes).map_err(RaftError::BadMessage)?;
    if let Some(snapshot) = message.snapshot.as_mut() {
        restore_voters(snapshot.mut_metadata().mut_conf_state());
    }
    Ok(message)
}

/// Encodes a message.
pub fn encode(message: &Message) -> Vec<u8> {
    message.write_to_bytes().expect("a message is written into memory and has no required fields")
}

/// The committed first entries of a log, which add each peer, like etcd's `StartNode`. So a later member learns about
/// the initial members from the log itself.
pub fn bootstrap_log(peers: &[Peer]) -> (Vec<Entry>, HardState) {
    let entries: Vec<Entry> =
        (1..).zip(peers).map(|(index, peer)| bootstrap_entry(index, peer)).collect();
    let state = HardState { term: 1, commit: entries.len() as u64, ..HardState::default() };
    (entries, state)
}

fn bootstrap_entry(index: u64, peer: &Peer) -> Entry {
    MemberChange::Added { id: peer.id, context: peer.context.clone() }.entry(index, 1)
}

#[cfg(test)]
mod tests {
    use prost::encoding::bytes;
    use raft::eraftpb::{ConfChange, ConfChangeV2};

    use super::*;

    /// RUSTSEC-2024-0437: version 3 of `protobuf` skips nested groups by recursion. Version 2 refuses the second level.
    #[test]
    fn nested_groups_are_refused_wherever_a_peer_can_put_them() {
        // Each byte begins a group with the unknown field number 15.
        let groups = vec![15 << 3 | 3; 1 << 20];
        let inside = |fields: &[u32]| {
            fields.iter().rev().fold(groups.clone(), |content, field| {
                let mut outer = Vec::new();
                bytes::encode(*field, &content, &mut outer);
                outer
            })
        };
        // The message, an entry, a snapshot, its metadata, and their members.
        for fields in [&[][..], &[7], &[9], &[9, 2], &[9, 2, 1]] {
            assert!(decode(&inside(fields)).is_err(), "{fields:?}");
        }
        // A leader reads these from proposed entries.
        assert!(ConfChange::parse_from_bytes(&groups).is_err());
        for fields in [&[][..], &[2]] {
            assert!(ConfChangeV2::parse_from_bytes(&inside(fields)).is_err(), "{fields:?}");
        }
    }
}
