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
