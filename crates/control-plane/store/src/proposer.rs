//! The interface to consensus, which makes proposed transactions durable.

use crate::error::Error;

/// A transaction to be logged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal {
    /// Identifies the transaction in [`Store::committed`](crate::Store::committed); also the `id` inside `body`.
    pub ticket: u64,
    /// The content of the log entry: an encoded `InternalRaftRequest`.
    pub body: Vec<u8>,
}

/// What has become of a proposal that was outstanding when its leader lost leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// A majority has committed it.
    Committed,
    /// It will never be committed.
    Dropped,
    /// This member can't tell.
    Unknown,
}

/// Why a proposal was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This member is not the leader.
    #[error("node is not the leader")]
    NotLeader,
    /// The member is shutting down or its log failed.
    #[error("the log is closed: {0}")]
    Closed(String),
}

impl From<ProposeError> for Error {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::NotLeader => Self::NotLeader,
            ProposeError::Closed(why) => Self::Log(why),
        }
    }
}

/// Accepts proposals in call order and answers each later through [`Store::committed`] in the same order, or all
/// outstanding ones through [`Store::lost_leadership`]. `propose` is called under the writer's lock: it must only queue
/// or commit, and the only store method that it may call is [`Store::committed`].
///
/// [`Store::committed`]: crate::Store::committed
/// [`Store::lost_leadership`]: crate::Store::lost_leadership
pub trait Proposer: Send + Sync {
    /// Queues a proposal for the log.
    ///
    /// # Errors
    /// [`ProposeError`]; nothing is queued then.
    fn propose(&self, proposal: Proposal) -> Result<(), ProposeError>;

    /// Whether the log can take an entry of this size, and still has room for removals.
    fn has_room_for(&self, _bytes: usize) -> bool {
        true
    }
}
