//! Why a transaction was refused or an update failed.

use crate::object::Kind;

/// The most that a client's change may write. SwarmKit's managers accept messages of 4 MiB, and an entry cannot be
/// split. The difference leaves space for the rest of an entry, including a task that carries the client's
/// specification.
pub(crate) const CLIENT_BYTES_MAX: usize = (3 << 20) - (64 << 10);

/// A refused write or a failed commit. The texts of the first four are SwarmKit's, which clients see.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// An object with this identifier already exists.
    #[error("object already exists")]
    Exists {
        /// The table.
        kind: Kind,
        /// The identifier.
        id: String,
    },
    /// No object with this identifier exists.
    #[error("object does not exist")]
    NotFound {
        /// The table.
        kind: Kind,
        /// The identifier.
        id: String,
    },
    /// Another object in the table already has this name.
    #[error("name conflicts with an existing object")]
    NameConflict {
        /// The table.
        kind: Kind,
        /// The name.
        name: String,
    },
    /// The object changed after the caller read it.
    #[error("update out of sequence")]
    OutOfSequence {
        /// The table.
        kind: Kind,
        /// The identifier.
        id: String,
    },
    /// The change would make a log entry too large to send to every manager.
    #[error(
        "the change is too large to be replicated among the managers: it takes {bytes} bytes, and {CLIENT_BYTES_MAX} are \
         allowed"
    )]
    TooLarge {
        /// Its size in bytes.
        bytes: usize,
    },
    /// The rest of the log's reserve is kept for removals.
    #[error(
        "the disk of the leading manager is full, so the swarm accepts only removals: \"swarm status\" shows what takes the room"
    )]
    DiskFull,
    /// This member is not the leader, so it cannot write.
    #[error("node is not the leader")]
    NotLeader,
    /// Leadership was lost before the write was known to be committed; it may still be committed.
    #[error(
        "leadership was lost while the write was under way: it may have been carried out, or not"
    )]
    LeadershipLost,
    /// The write could not be logged.
    #[error("the write could not be logged: {0}")]
    Log(String),
    /// A log entry or snapshot is not in the store's format.
    #[error("undecodable {what}")]
    Undecodable {
        /// Which part.
        what: &'static str,
    },
}
