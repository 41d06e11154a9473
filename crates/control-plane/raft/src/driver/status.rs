//! A member's view of itself and its group.

use raft::StateRole;

use crate::core::Member;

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
    /// The index of the first entry that is not compacted.
    pub first: u64,
    /// Whether the member has stopped, by request or because of a failure.
    pub stopped: bool,
    /// Why it stopped, if that was not requested: the complete chain of causes.
    pub failure: Option<String>,
}

impl Status {
    pub(super) fn of(member: &Member, serving: bool) -> Self {
        let members = member.members();
        Self {
            id: member.id(),
            leader: member.leader(),
            term: member.term(),
            role: member.role().into(),
            serving,
            voters: sorted(members.voters),
            applied: member.applied_index(),
            committed: member.committed_index(),
            last: member.last().index,
            first: member.first_index(),
            stopped: false,
            failure: None,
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
