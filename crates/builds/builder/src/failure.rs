//! Why a build failed, and where in its Dockerfile.

use std::fmt;

use bytes::Bytes;
use swarm_base::error::Error;
use swarm_dockerfile::graph::Lines;

/// The error of a build.
#[derive(Debug)]
pub struct Failure {
    /// The class and the message.
    pub error: Error,
    /// The instruction that failed.
    pub location: Option<Box<Location>>,
    /// The command that failed, and its exit code.
    pub exit: Option<(Vec<String>, i32)>,
}

/// Lines of a Dockerfile.
#[derive(Debug, Clone)]
pub struct Location {
    /// The file's name.
    pub file: String,
    /// Its whole text.
    pub text: Bytes,
    /// The lines.
    pub lines: Lines,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self { error, location: None, exit: None }
    }
}

impl Failure {
    /// Whether the disk had no room for the step.
    pub(crate) fn is_full_disk(&self) -> bool {
        let cause = std::error::Error::source(&self.error).and_then(|cause| cause.downcast_ref());
        cause.map(std::io::Error::kind) == Some(std::io::ErrorKind::StorageFull)
            || (self.exit.is_none() && names_full_disk(&self.to_string()))
    }
}

/// Whether a text has the words for `ENOSPC`, which programs begin in either case.
pub(crate) fn names_full_disk(text: &str) -> bool {
    text.contains("o space left on device")
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.error.fmt(f)
    }
}

impl std::error::Error for Failure {}

/// The error of work that was cancelled, in Go's words.
pub(crate) fn cancelled() -> Error {
    Error::system("context canceled")
}

/// Puts `what` before the message of an error.
pub(crate) fn prefixed(what: impl fmt::Display) -> impl FnOnce(Error) -> Error {
    move |error| Error::new(error.class(), format!("{what}: {error}")).with_source(error)
}
