//! The commands that the core returns to its driver.

use raft::eraftpb::{Entry, HardState, Message, Snapshot};

use crate::change::MemberChange;
use crate::log::{Compact, LogBatch, position};

/// A command. The driver must execute commands in order.
#[derive(Debug, Clone, PartialEq)]
pub enum Command {
    /// Send these messages.
    Send(Vec<Message>),
    /// Write this to the log, and then call `Member::persisted` with its number. Later commands need not wait for that,
    /// unless the batch has a snapshot.
    Persist(Persist),
    /// Replace the state with this snapshot.
    Restore(Box<Snapshot>),
    /// Apply these entries, and then call `Member::applied` with the last one's index.
    Apply(Vec<Entry>),
    /// The membership changed at `index`. The core has already applied the change to itself.
    Membership {
        /// The entry that changed it.
        index: u64,
        /// The change.
        change: MemberChange,
    },
    /// The reads requested with `context` may be served once `index` is applied.
    Read {
        /// The context of the request.
        context: Vec<u8>,
        /// The index to wait for.
        index: u64,
    },
    /// A follower needs a snapshot: take one and call `Member::offer_snapshot`.
    MakeSnapshot,
}

/// A batch for the log.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Persist {
    /// Identifies the batch in `Member::persisted`.
    pub number: u64,
    /// Entries to append.
    pub entries: Vec<Entry>,
    /// The new hard state.
    pub hard_state: Option<HardState>,
    /// A snapshot from the leader, which replaces the log.
    pub snapshot: Option<Box<Snapshot>>,
    /// Whether it must be on disk before `Member::persisted` is called. Otherwise it may be written with the next
    /// batch.
    pub must_sync: bool,
}

impl Persist {
    /// The batch in the log's format.
    pub fn batch(&self) -> LogBatch<'_> {
        let compact =
            self.snapshot.as_ref().map(|snapshot| Compact { to: position(snapshot), all: true });
        LogBatch {
            entries: &self.entries,
            hard_state: self.hard_state.as_ref(),
            snapshot: self.snapshot.as_deref(),
            compact,
            ..LogBatch::default()
        }
    }
}
