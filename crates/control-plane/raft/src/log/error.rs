//! Errors of the log.

use std::io;
use std::path::{Path, PathBuf};

/// The current format, and the only supported one. Format 1 was a single `redb` file.
pub(super) const FORMAT: u32 = 2;

/// What is wrong with a log, and what the user can do about it.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The directory could not be created or opened, or another process has locked it.
    #[error("opening the raft log {}", path.display())]
    Open {
        /// The log's directory.
        path: PathBuf,
        /// The I/O error.
        #[source]
        source: io::Error,
    },
    /// The log was written by another version.
    #[error(
        "the raft log has format {found}, and this version reads format {known}: use the version that wrote it, or leave \
         the swarm with --force and join it anew"
    )]
    Format {
        /// The format found.
        found: u32,
        /// The supported format.
        known: u32,
    },
    /// A record is missing or does not match its checksum: the disk is faulty, or the file was modified.
    #[error(
        "the raft log is damaged at {place}: {why}. What was acknowledged may be missing, so the log is not used. \
         Nothing was changed. If other managers remain, leave the swarm with --force and join it anew; otherwise restore \
         a backup"
    )]
    Corrupt {
        /// The file and the position in it.
        place: String,
        /// The kind of damage.
        why: String,
    },
    /// The member had a log before, but now there is none.
    #[error(
        "the raft log in {} is missing, and this manager had one. What was acknowledged may be missing, so the manager is \
         not started. Nothing was changed. If other managers remain, leave the swarm with --force and join it anew; \
         otherwise restore a backup", dir.display()
    )]
    Missing {
        /// The log's directory.
        dir: PathBuf,
    },
    /// A record could not be decrypted.
    #[error("decrypting {place} of the raft log")]
    Sealed {
        /// The file and the position in it.
        place: String,
        /// The cause.
        #[source]
        source: crate::sealer::SealError,
    },
    /// Reading or writing failed.
    #[error("{action} the raft log")]
    Storage {
        /// The failed action.
        action: &'static str,
        /// The I/O error.
        #[source]
        source: io::Error,
    },
}

/// Formats a position in a file.
pub(super) fn place(path: &Path, at: usize) -> String {
    format!("{} byte {at}", path.display())
}

/// An error about the data at `at` in the file at `path`.
pub(super) fn corrupt(path: &Path, at: usize, why: impl Into<String>) -> LogError {
    LogError::Corrupt { place: place(path, at), why: why.into() }
}

/// Adds the failed action to an I/O error.
pub(super) fn storage(action: &'static str) -> impl FnOnce(io::Error) -> LogError {
    move |source| LogError::Storage { action, source }
}
