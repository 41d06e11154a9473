//! The driver: one thread that executes the core's commands, and the handle to it.
//!
//! The thread collects waiting inputs (proposals, messages, ticks), hands what they add to the log to a second thread,
//! and applies committed entries in order. Submitted entries wait a moment for the previous ones to be committed, so
//! under load many share a flush and a round of messages. The threads do not use tokio. Users of a [`RaftNode`] may be
//! sync or async.

mod config;
mod gauges;
mod inbox;
mod keepalive;
mod manual;
mod node;
mod outstanding;
mod reform;
mod snapshots;
mod status;
mod thread;
mod truncated;
mod undecided;
mod write;
mod writer;

pub use config::{RaftConfig, Seed};
pub use manual::ManualNode;
pub use node::RaftNode;
pub use status::{Role, Status, TermBoundary};

use std::time::Duration;

use swarm_store::Fate;

use crate::change::MemberChange;
use crate::error::RaftError;

/// An entry that a majority has on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Committed<'a> {
    /// Its index in the log.
    pub index: u64,
    /// The term in which it was proposed.
    pub term: u64,
    /// The proposed data.
    pub data: &'a [u8],
    /// The ticket passed to [`RaftNode::submit`], if the current leadership proposed this entry.
    pub ticket: Option<u64>,
}

/// Changes of leadership, in log order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Leadership {
    /// This member is the leader, and has applied everything that was committed before.
    Gained {
        /// The index of the last applied entry.
        index: u64,
    },
    /// This member is no longer the leader. No entry that it submitted and has not applied yet will be applied with
    /// its ticket. [`StateMachine::decided`] reports what becomes of those.
    Lost,
}

/// Why a state machine cannot continue. The member stops then.
pub type MachineError = Box<dyn std::error::Error + Send + Sync>;

/// The state at one point in time. Calling it encodes the state as a snapshot's body.
pub type Capture = Box<dyn FnOnce() -> Vec<u8> + Send>;

/// The replicated state machine. Called only from the raft thread, in log order. It must not wait for results from the
/// member itself.
pub trait StateMachine: Send {
    /// Applies one entry.
    ///
    /// # Errors
    /// If the entry cannot be applied: continuing would make this member differ from the others.
    fn apply(&mut self, entry: Committed<'_>) -> Result<(), MachineError>;

    /// Whether the data of an entry or a snapshot has its end, as far as a cheap check can tell.
    fn is_whole(&self, _data: &[u8]) -> bool {
        true
    }

    /// Applies consecutive entries. The states between them need not become visible.
    ///
    /// # Errors
    /// [`RaftError::Apply`] for the first entry that cannot be applied.
    fn apply_all(&mut self, entries: &[Committed<'_>]) -> Result<(), RaftError> {
        apply_each(self, entries)
    }

    /// Reports a membership change.
    fn membership(&mut self, index: u64, change: MemberChange);

    /// Reports a change of leadership.
    fn leadership(&mut self, leadership: Leadership);

    /// Reports the fate of a submission after [`Leadership::Lost`]. A committed entry may not be applied yet.
    fn decided(&mut self, _ticket: u64, _fate: Fate) {}

    /// Reports that the member has stopped, so that no further fate follows.
    fn stopped(&mut self) {}

    /// The number of entries between two snapshots, if the state has a setting for it.
    fn snapshot_interval(&self) -> Option<u64> {
        None
    }

    /// Captures the currently applied state. This must be cheap, since the raft thread waits for it. The returned
    /// closure encodes the state on another thread, while more entries are applied.
    fn snapshot(&mut self) -> Capture;

    /// Replaces the whole state.
    ///
    /// # Errors
    /// If the snapshot cannot be decoded.
    fn restore(&mut self, body: &[u8]) -> Result<(), MachineError>;
}

/// Applies entries one by one.
pub(crate) fn apply_each(
    machine: &mut (impl StateMachine + ?Sized),
    entries: &[Committed<'_>],
) -> Result<(), RaftError> {
    entries.iter().try_for_each(|entry| {
        machine.apply(*entry).map_err(|source| RaftError::Apply { index: entry.index, source })
    })
}

/// A message for another member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outgoing {
    /// The recipient's raft ID.
    pub to: u64,
    /// An encoded `raftpb.Message`.
    pub body: Vec<u8>,
    /// Whether it carries a snapshot. If so, the result must be reported to [`RaftNode::report_snapshot`].
    pub is_snapshot: bool,
}

/// Sends messages to other members. It may lose, repeat and reorder them, but it must not block.
pub trait Transport: Send + Sync {
    /// Queues messages to be sent.
    fn send(&self, messages: Vec<Outgoing>);

    /// Whether this leader sends heartbeats at SwarmKit's pace, and no majority would replace it sooner.
    fn is_slow_leader(&self, _leader: u64) -> bool {
        false
    }

    /// Whether this member sends only one message for each round trip, as SwarmKit does.
    fn is_serial(&self, _member: u64) -> bool {
        false
    }

    /// The usual round trip to the farthest member. The election timeout follows it.
    fn round_trip(&self) -> Duration {
        Duration::ZERO
    }

    /// The usual flush time of the other member with the slowest disk. The election timeout follows it too.
    fn flush_time(&self) -> Duration {
        Duration::ZERO
    }
}
