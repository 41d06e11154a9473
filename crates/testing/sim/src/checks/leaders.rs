//! Election safety: at most one leader per term (Raft, figure 3), and one vote per member and term.

use std::collections::BTreeMap;

use swarm_proto::raftpb::{Message, MessageType};
use swarm_raft::{Role, Status};

use crate::violation::{Violation, violation};

/// The leader of each term.
#[derive(Debug, Default)]
pub(crate) struct Leaders {
    by_term: BTreeMap<u64, u64>,
    /// The candidate that got a member's vote, by term and member.
    votes: BTreeMap<(u64, u64), u64>,
}

impl Leaders {
    pub(crate) fn see(&mut self, status: &Status) -> Result<(), Violation> {
        if status.role != Role::Leader {
            return Ok(());
        }
        let leader = *self.by_term.entry(status.term).or_insert(status.id);
        if leader == status.id {
            return Ok(());
        }
        Err(violation!("one leader a term: {leader} and {} lead term {}", status.id, status.term))
    }

    /// Checks a message that a member sends. A second vote is far more frequent than the second leader that it can cause.
    pub(crate) fn see_message(&mut self, message: &Message) -> Result<(), Violation> {
        let candidate = match message.r#type() {
            MessageType::MsgVote => message.from(),
            MessageType::MsgVoteResp if !message.reject() => message.to(),
            _ => return Ok(()),
        };
        let term = message.term();
        let voter = message.from();
        let first = *self.votes.entry((term, voter)).or_insert(candidate);
        if first == candidate {
            return Ok(());
        }
        Err(violation!("one vote a term: {voter} votes for {first} and {candidate} in term {term}"))
    }

    /// The number of terms with a leader.
    pub(crate) fn terms(&self) -> usize {
        self.by_term.len()
    }
}
