//! A member's view of itself and its group.

use std::time::Duration;

use raft::StateRole;

use crate::core::Member;
use crate::log::Position;
use crate::patience::Patience;

/// A member's role.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Role {
    /// Follows a leader, or waits for one.
    #[default]
    Follower,
    /// Requests votes.
    Candidate,
    /// Leads the group.
    Leader,
}

impl From<StateRole> for Role {
    fn from(role: StateRole) -> Self {
        match role {
            StateRole::Follower => Self::Follower,
            StateRole::Candidate | StateRole::PreCandidate => Self::Candidate,
            StateRole::Leader => Self::Leader,
        }
    }
}

/// A member's view of the group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Status {
    /// The member's raft ID.
    pub id: u64,
    /// The leader's raft ID, if known.
    pub leader: Option<u64>,
    /// The current term.
    pub term: u64,
    /// The member's role.
    pub role: Role,
    /// Whether it is the leader and has applied everything that was committed before. Only then does it accept writes.
    pub serving: bool,
    /// The raft IDs of the voters.
    pub voters: Vec<u64>,
    /// The index of the last applied entry.
    pub applied: u64,
    /// The index of the last entry known to be committed.
    pub committed: u64,
    /// The index of the last entry in the log.
    pub last: u64,
    /// The term of the last entry in the log.
    pub last_term: u64,
    /// The index of the first entry that is not compacted.
    pub first: u64,
    /// Where the term of the applied entries last changed.
    pub boundary: TermBoundary,
    /// How much longer than in a local swarm its time limits are.
    pub patience: Patience,
    /// How long a flush of its log usually takes.
    pub flush_time: Duration,
    /// Whether its disk is stuck, so that it takes no part in the group.
    pub is_stuck: bool,
    /// Whether its log lacks entries that it had acknowledged, so that it can't become the leader.
    pub is_incomplete: bool,
    /// Whether the member has stopped, by request or because of a failure.
    pub stopped: bool,
    /// Why it stopped, if that was not requested: the complete chain of causes.
    pub failure: Option<String>,
}

/// The place in the applied log where the latest term begins.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TermBoundary {
    /// The last entry of the previous term.
    before: Position,
    /// The last applied entry.
    applied: Position,
}

impl TermBoundary {
    /// The boundary after a snapshot, which does not show where its last term began.
    pub(super) fn restored(at: Position) -> Self {
        Self { before: at, applied: at }
    }

    /// Records the next applied entry.
    pub(super) fn pass(&mut self, entry: Position) {
        if entry.term != self.applied.term {
            self.before = self.applied;
        }
        self.applied = entry;
    }

    /// The term of the last applied entry.
    pub fn term(self) -> u64 {
        self.applied.term
    }
}

impl Status {
    /// Whether the term of an `earlier` status has ended without a committed entry that this member lacked then. If so,
    /// no request that the leader of that term got afterwards has changed anything, or ever will in that term.
    pub fn is_unchanged_since(&self, earlier: &Self) -> bool {
        let TermBoundary { before, applied } = self.boundary;
        earlier.last_term == earlier.term
            && applied.term > earlier.term
            && before.term <= earlier.term
            && before.index <= earlier.last
    }

    /// The part of the status that the core knows.
    pub(super) fn of(member: &Member) -> Self {
        let members = member.members();
        Self {
            id: member.id(),
            leader: member.leader(),
            term: member.term(),
            role: member.role().into(),
            voters: sorted(members.voters),
            applied: member.applied_index(),
            committed: member.committed_index(),
            last: member.last().index,
            first: member.first_index(),
            last_term: member.last().term,
            patience: member.patience(),
            is_incomplete: member.is_catching_up(),
            ..Self::default()
        }
    }

    /// Whether to notify watchers of a change from `self` to `next`. Progress alone does not count.
    pub(super) fn must_notify(&self, next: &Self) -> bool {
        let watched = |status: &Self| {
            (
                status.leader,
                status.term,
                status.role,
                status.serving,
                status.stopped,
                status.is_stuck,
                status.boundary.term(),
                status.voters.clone(),
            )
        };
        watched(self) != watched(next)
    }
}

fn sorted(mut ids: Vec<u64>) -> Vec<u64> {
    ids.sort_unstable();
    ids
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_known_to_be_lost_only_if_its_term_ended_without_a_later_entry() {
        let sent = Status { term: 2, last: 10, last_term: 2, ..Status::default() };
        let behind = Status { last_term: 1, ..sent.clone() };
        for (earlier, applied, expect) in [
            (&sent, &[(10, 2), (11, 3)][..], true),
            (&sent, &[(9, 2), (10, 3), (11, 3)], true),
            (&sent, &[(10, 2)], false),
            (&sent, &[(10, 2), (11, 2), (12, 3)], false),
            // The same leader may have carried the request out in term 3.
            (&sent, &[(9, 2), (10, 3), (11, 4)], false),
            // The leader has replaced entries that this member had, maybe with the request.
            (&behind, &[(10, 2), (11, 3)], false),
        ] {
            let mut boundary = TermBoundary::default();
            applied.iter().for_each(|&(index, term)| boundary.pass(Position { index, term }));
            let now = Status { boundary, ..Status::default() };
            assert_eq!(now.is_unchanged_since(earlier), expect, "{applied:?}");
        }
        let boundary = TermBoundary::restored(Position { index: 10, term: 3 });
        assert!(!Status { boundary, ..Status::default() }.is_unchanged_since(&sent));
    }
}
