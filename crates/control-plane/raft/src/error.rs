//! Errors of a Raft member.

use std::any::Any;
use std::path::PathBuf;

use crate::log::LogError;

/// A refused request, or a failure of the member.
#[derive(Debug, thiserror::Error)]
pub enum RaftError {
    /// Only the leader accepts proposals.
    #[error("this member is not the leader (leader: {leader:?})")]
    NotLeader {
        /// The raft ID of the leader, if known.
        leader: Option<u64>,
    },
    /// The leader changed while the proposal was pending. It may still be committed, or not.
    #[error("leadership was lost before the entry was committed")]
    LeadershipLost,
    /// Only one membership change at a time is allowed, as in SwarmKit.
    #[error("another membership change is in progress")]
    ConfChangePending,
    /// The leader accepts no proposals now: a leadership transfer is in progress, or too much is uncommitted.
    #[error("the leader accepts no proposals at the moment")]
    ProposalDropped,
    /// Too many incoming messages are waiting. The sender's Raft repeats them.
    #[error("too many messages are waiting")]
    Busy,
    /// The member has stopped: it was shut down, or its log failed.
    #[error("the member has stopped")]
    Stopped,
    /// Bytes from the network that are not a Raft message.
    #[error("undecodable raft message")]
    BadMessage(#[source] protobuf::ProtobufError),
    /// The log could not be opened, read or written.
    #[error("the raft log failed")]
    Log(#[from] LogError),
    /// The algorithm returned an error.
    #[error("raft refused")]
    Raft(#[source] raft::Error),
    /// The algorithm detected an inconsistent state.
    #[error("the raft thread panicked: {0}")]
    Panicked(String),
    /// The log lacks entries that this member has acknowledged.
    #[error(
        "this manager's data is older than what it acknowledged: entry {acknowledged} is committed, and the log ends \
         at {last}. An older copy was restored, or the disk lost data; leave the swarm with --force and join it anew"
    )]
    MissingEntries {
        /// The last entry that the leader knows to be committed here.
        acknowledged: u64,
        /// The last entry in the log.
        last: u64,
    },
    /// An entry that is committed here differs from the leader's, which a majority elected.
    #[error(
        "the leader's entry {index} differs from the one that is committed here: the managers were restored from snapshots \
         of different moments. This manager's log is kept in {}, and it takes over the leader's", backup.display()
    )]
    Diverged {
        /// The first entry that is known to differ.
        index: u64,
        /// The backup of the log; empty if the log has no files.
        backup: PathBuf,
    },
    /// This member's log cannot become a new group.
    #[error("no new cluster can be made of this manager's data: {why}")]
    NothingToReform {
        /// The reason.
        why: &'static str,
    },
    /// A snapshot could not be taken. The daemon's log has the reason, and the member continues without it.
    #[error("cannot take a snapshot")]
    SnapshotFailed,
    /// The member's thread could not be started.
    #[error("starting the raft thread")]
    Thread(#[source] std::io::Error),
    /// The state machine could not apply an entry. From then on it would differ from the others.
    #[error("applying entry {index}")]
    Apply {
        /// The entry.
        index: u64,
        /// The cause.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The state machine could not restore a snapshot.
    #[error("restoring the state from a snapshot: {0}")]
    Restore(String),
}

impl RaftError {
    pub(crate) fn panicked(panic: &(dyn Any + Send)) -> Self {
        let text = panic.downcast_ref::<&str>().copied();
        let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
        Self::Panicked(text.unwrap_or("unknown reason").to_owned())
    }
}

impl From<raft::Error> for RaftError {
    fn from(error: raft::Error) -> Self {
        match error {
            raft::Error::ProposalDropped => Self::ProposalDropped,
            other => Self::Raft(other),
        }
    }
}
