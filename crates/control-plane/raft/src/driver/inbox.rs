//! The inputs of the raft thread.

use raft::eraftpb::{Message, Snapshot};

use super::Capture;
use crate::change::MemberChange;
use crate::error::RaftError;
use crate::log::Position;

/// Called once with an index or an error. Runs on the raft thread, so it must not block.
pub(super) type Done = Box<dyn FnOnce(Result<u64, RaftError>) + Send>;

/// Called once with a state and its position in the log. Runs on the raft thread, so it must not block.
pub(super) type Captured = Box<dyn FnOnce(Position, Capture) + Send>;

/// An input of the thread.
pub(super) enum Input {
    /// Append an entry and report the result to `done`.
    Propose { data: Vec<u8>, done: Done },
    /// Append an entry for the leadership `epoch`, and report the result to the state machine.
    Submit { data: Vec<u8>, ticket: u64, epoch: u64 },
    /// Change the membership.
    Change { change: MemberChange, done: Done },
    /// A message from another member.
    Message(Box<Message>),
    /// Return the index for a linearizable read, once it is applied.
    Read { done: Done },
    /// Transfer leadership.
    Transfer { to: u64 },
    /// Start an election now.
    Campaign,
    /// A member could not be reached.
    Unreachable { peer: u64 },
    /// A snapshot was sent to a member, or sending it failed.
    SnapshotSent { peer: u64, sent: bool },
    /// Take a snapshot and compact the log now.
    Snapshot { done: Done },
    /// Rewrite the whole log with the current encryption key.
    Reseal { done: Done },
    /// Capture the currently applied state.
    Capture { done: Captured },
    /// The pending snapshot was written, or writing it failed.
    SnapshotMade(Box<Result<Snapshot, RaftError>>),
    /// A write to the log has ended.
    Written,
    /// Stop the thread.
    Shutdown,
}
