//! The phrases by which one program recognises another's message.
//!
//! Docker's API has only a text for these facts, and so do the released versions of this program. The phrases are
//! therefore part of the protocol: they must never be reworded, although the rest of a message may be. A new fact gets
//! a typed field instead. `task_rules::reason` does the same for the errors of tasks.

use std::fmt;

/// A part of a message that has a meaning for programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is described by its text, and by the heading of its group")]
pub enum Phrase {
    // In the error of `docker info`.
    NoLeader,
    DeadlineExceeded,
    StuckDisk,
    NoManager,
    // In a warning of `docker info` about the number of managers.
    ManagerCount,
    // In the message of a node's status.
    HeartbeatFailure,
    UnseenByLeader,
    ExpectedBack,
    // In the refusal of a request.
    AccessDenied,
    NotActive,
    OutOfSequence,
    InUse,
    InUseByTask,
    NodeRemoved,
    // In the message of an update or a drain. The missing members stand between the two.
    WaitsForMembers,
    MembersWayOn,
    // In the error of a site's certificate.
    NameLeadsElsewhere,
    OrderRejected,
    AuthorityUnreachable,
    FirmWait,
}

impl Phrase {
    /// Its words.
    pub const fn text(self) -> &'static str {
        match self {
            Self::NoLeader => "does not have a leader",
            Self::DeadlineExceeded => "context deadline exceeded",
            Self::StuckDisk => "its disk is stuck",
            Self::NoManager => "no manager takes this node",
            Self::ManagerCount => "Running Swarm ",
            Self::HeartbeatFailure => "heartbeat failure",
            Self::UnseenByLeader => "\"unknown\" state",
            Self::ExpectedBack => "is expected back",
            Self::AccessDenied => "access denied",
            Self::NotActive => "swarm is not active",
            Self::OutOfSequence => "update out of sequence",
            Self::InUse => "in use",
            Self::InUseByTask => "in use by task",
            Self::NodeRemoved => "was removed from swarm",
            Self::WaitsForMembers => "waits while ",
            Self::MembersWayOn => "; to stop another member anyway, use ",
            Self::NameLeadsElsewhere => "the name does not lead to this swarm yet",
            Self::OrderRejected => "the authority has rejected the order",
            Self::AuthorityUnreachable => "a request to the authority has failed",
            Self::FirmWait => "no command ends this wait",
        }
    }

    /// Whether a message has the phrase at its usual place. That keeps a quoted name or path from being mistaken for it.
    pub fn is_in(self, message: &str) -> bool {
        match self {
            Self::NoManager
            | Self::ManagerCount
            | Self::HeartbeatFailure
            | Self::AccessDenied
            | Self::NameLeadsElsewhere
            | Self::AuthorityUnreachable => message.starts_with(self.text()),
            Self::UnseenByLeader | Self::ExpectedBack | Self::FirmWait => {
                message.ends_with(self.text())
            }
            _ => message.contains(self.text()),
        }
    }

    /// The parts of a message before and after the phrase.
    pub fn split(self, message: &str) -> Option<(&str, &str)> {
        message.split_once(self.text())
    }
}

impl fmt::Display for Phrase {
    fn fmt(&self, output: &mut fmt::Formatter<'_>) -> fmt::Result {
        output.write_str(self.text())
    }
}

/// A message without the code that precedes a leader's refusal, as in `rpc error: code = NotFound desc = `.
pub fn without_rpc_code(message: &str) -> &str {
    let parts =
        message.strip_prefix("rpc error: code = ").and_then(|rest| rest.split_once(" desc = "));
    parts.map_or(message, |(_code, text)| text)
}

/// The innermost cause in a message that may quote a leader's refusal anywhere.
pub fn after_rpc_code(message: &str) -> &str {
    message.rsplit_once("desc = ").map_or(message, |(_code, text)| text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quoted_name_is_no_phrase() {
        assert!(Phrase::AccessDenied.is_in("access denied: a deployer may not set Privileged"));
        assert!(!Phrase::AccessDenied.is_in("service \"access denied\" not found"));
        assert!(Phrase::UnseenByLeader.is_in("heartbeat failure for node in \"unknown\" state"));
        assert!(
            !Phrase::UnseenByLeader
                .is_in("Node moved to \"unknown\" state due to leadership change")
        );
    }

    #[test]
    fn only_a_leading_rpc_code_is_dropped() {
        let inner = "the plugin says: rpc error: code = Internal desc = fire";
        assert_eq!(without_rpc_code("rpc error: code = NotFound desc = why"), "why");
        assert_eq!(without_rpc_code(inner), inner);
        assert_eq!(after_rpc_code(inner), "fire");
    }
}
