//! Errors of archives that can't be read.

use std::io;

/// An error for an archive that breaks the format.
pub(super) fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}

/// Replaces the error for a premature end by one that names the archive; other errors stay as they are.
pub(super) fn truncated(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => io::Error::new(error.kind(), "the archive is truncated"),
        _ => error,
    }
}
