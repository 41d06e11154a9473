//! The two queues of the messages for one member. Each has its own connection, so that heartbeats never wait behind bulk
//! data.

use std::time::Duration;

use swarm_proto::raftpb::MessageType;

/// One of the two queues.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Heartbeats, votes and answers.
    Small,
    /// Appends and snapshots. They share a queue, since the receiver refuses appends out of order.
    Bulk,
}

impl Lane {
    /// The lane for an encoded message, which starts with its type.
    pub fn of(body: &[u8]) -> Self {
        const APPEND: u8 = MessageType::MsgApp as u8;
        const SNAPSHOT: u8 = MessageType::MsgSnap as u8;
        match body {
            // Field 1, a number.
            [8, APPEND | SNAPSHOT, ..] => Self::Bulk,
            _ => Self::Small,
        }
    }

    /// The maximum number of messages that wait. Further ones are dropped, as Raft repeats what matters.
    pub fn waiting_max(self) -> usize {
        match self {
            // A few seconds of heartbeats.
            Self::Small => 64,
            // As many as Raft keeps in flight, so that none are dropped while the member answers.
            Self::Bulk => 128,
        }
    }

    /// If a member of a local swarm confirms no small message for this long, the sender opens a new connection.
    pub(super) fn timeout(self) -> Duration {
        match self {
            // Early enough for the member not to miss a leader that was unreachable for a moment. TCP itself would wait
            // longer after each lost packet.
            Self::Small => Duration::from_millis(500),
            // SwarmKit's `SendTimeout`. This lane also measures a member that is too far away for the other one's limit.
            Self::Bulk => Duration::from_secs(2),
        }
    }
}
