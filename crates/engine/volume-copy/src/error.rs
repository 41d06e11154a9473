//! Why a pass has failed.

use std::io;

/// Why a pass has failed.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    /// The stream has failed or ended.
    #[error("the connection was lost: {0}")]
    Connection(#[source] io::Error),
    /// The other side has sent something that the protocol does not allow.
    #[error("the other node has sent {0}")]
    Protocol(&'static str),
    /// The other side has given up, for this reason.
    #[error("{0}")]
    Refused(String),
    /// This side's file system has failed.
    #[error("/{path}: {source}")]
    File {
        /// The path within the volume.
        path: String,
        /// The cause.
        source: io::Error,
    },
    /// The file with this path was written during the final pass.
    #[error("/{0} has changed although no container uses the volume")]
    Changed(String),
}

pub(crate) type Result<T> = std::result::Result<T, CopyError>;

/// Adds a path to an error of the file system.
pub(crate) fn at<E: Into<io::Error>>(path: &[u8]) -> impl FnOnce(E) -> CopyError {
    move |error| CopyError::File { path: shown(path), source: error.into() }
}

/// A path for a message. It ends up in a task's status, so a long one is cut.
pub(crate) fn shown(path: &[u8]) -> String {
    const SHOWN_BYTES_MAX: usize = 200;
    String::from_utf8_lossy(&path[..path.len().min(SHOWN_BYTES_MAX)]).escape_debug().to_string()
}
