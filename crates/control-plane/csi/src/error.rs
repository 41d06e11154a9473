//! Why an operation on a volume failed. Users see these texts.

use std::error::Error as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tonic::{Code, Status};

/// How much of a plugin's message is kept: it goes into the store, and into the status of every waiting task.
const MESSAGE_CHARS_MAX: usize = 500;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Error {
    #[error("CSI plugin {0} not found")]
    NoPlugin(String),
    #[error("cannot connect to CSI plugin {plugin}: {reason}")]
    Connect { plugin: String, reason: String },
    #[error("CSI plugin {0} is not ready")]
    NotReady(String),
    #[error("{method}: no answer within {limit:?}")]
    Timeout { method: &'static str, limit: Duration },
    /// The connection failed, or the peer does not speak gRPC.
    #[error("{method}: {reason}")]
    Broken { method: &'static str, reason: String },
    #[error("{method}: rpc error: code = {code:?} desc = {message}")]
    Refused { method: &'static str, code: Code, message: String },
    #[error("{0}: the plugin's answer has no ID")]
    NoId(&'static str),
    #[error("CSI plugin {0} does not support topologies")]
    NoTopologies(String),
    #[error("the node does not report CSI plugin {0}")]
    NotOnNode(String),
    /// The plugin has refused the attachment that comes before a deletion.
    #[error(
        "the disk was not deleted, since a machine outside this swarm seems to hold it; to forget the volume and keep the \
         disk, use \"docker volume rm --force\" ({0})"
    )]
    Held(Box<Error>),
    /// Likewise, for another reason.
    #[error(
        "the disk was not deleted, since the check whether another machine holds it has failed; try again, or forget the \
         volume and keep the disk with \"docker volume rm --force\" ({0})"
    )]
    Unchecked(Box<Error>),
    #[error(
        "waiting for a node that has the plugin and reaches the disk, to check that no other machine holds it; to forget \
         the volume and keep the disk, use \"docker volume rm --force\""
    )]
    NoWitness,
    #[error("secret {0} is not available as text")]
    Secret(String),
    #[error("{}: {reason}", path.display())]
    File { path: PathBuf, reason: String },
}

impl Error {
    pub(crate) fn of_status(method: &'static str, status: &Status) -> Self {
        let message = status.message().chars().take(MESSAGE_CHARS_MAX).collect();
        match status.source() {
            Some(_) => Self::Broken { method, reason: message },
            None => Self::Refused { method, code: status.code(), message },
        }
    }

    pub(crate) fn of_file(path: &Path, error: &std::io::Error) -> Self {
        Self::File { path: path.to_owned(), reason: error.to_string() }
    }

    pub(crate) fn is_not_found(&self) -> bool {
        matches!(self, Self::Refused { code: Code::NotFound, .. })
    }

    /// What this failure of the attachment before a deletion means for the deletion.
    pub(crate) fn before_deletion(self) -> Self {
        match self {
            _ if self.is_undecided() => self,
            Self::Refused { code: Code::FailedPrecondition, .. } => Self::Held(Box::new(self)),
            _ => Self::Unchecked(Box::new(self)),
        }
    }

    /// Whether the socket seems to belong to another kind of plugin.
    pub(crate) fn is_foreign(&self) -> bool {
        matches!(self, Self::Broken { .. } | Self::Refused { code: Code::Unimplemented, .. })
    }

    /// Whether the plugin may be working on the request, or on an earlier one, or could not say.
    pub(crate) fn is_undecided(&self) -> bool {
        use Code::{Aborted, Cancelled, DeadlineExceeded, Unavailable};
        matches!(
            self,
            Self::Connect { .. }
                | Self::NotReady(_)
                | Self::Timeout { .. }
                | Self::Broken { .. }
                | Self::Refused { code: Aborted | Cancelled | DeadlineExceeded | Unavailable, .. }
        )
    }
}
