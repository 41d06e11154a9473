//! Answers that deny that this manager is a member.

use tonic::{Code, Status};

use crate::raft_senders::Refusal;

/// The error for a removed member (SwarmKit's `ErrMemberRemoved`).
pub(super) const MEMBER_REMOVED: &str = "raft: member was removed from the cluster";

/// Whether the answer means that this member was removed.
pub(crate) fn is_removal(status: &Status) -> bool {
    status.code() == Code::NotFound && status.message() == MEMBER_REMOVED
}

/// Whether the answer denies that this node is a member, correctly or not.
pub(super) fn denies_membership(status: &Status) -> bool {
    is_removal(status) || status.message().ends_with(&Refusal::OtherSwarm.to_string())
}
