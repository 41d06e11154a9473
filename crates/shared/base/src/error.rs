//! The error type of the engine, its parts and the builder: a class, which the API maps to an HTTP status, and the message that users see.
//!
//! Messages are part of Docker's API, since clients match on them. So the code that detects a failure also words the
//! message, and keeps the cause as the error's source. Classes follow moby's `errdefs`.

use std::error::Error as StdError;

use crate::ErrorClass;

/// An engine failure: class, message for the user, and cause.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    class: ErrorClass,
    message: String,
    #[source]
    source: Option<Box<dyn StdError + Send + Sync>>,
}

/// Shorthand for results of engine operations.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// An error of `class` with the message that the user will see.
    pub fn new(class: ErrorClass, message: impl Into<String>) -> Self {
        Self { class, message: message.into(), source: None }
    }

    /// The object does not exist.
    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(ErrorClass::NotFound, message)
    }

    /// The object's state does not allow it.
    pub fn conflict(message: impl Into<String>) -> Self {
        Self::new(ErrorClass::Conflict, message)
    }

    /// The request is malformed or contradictory.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(ErrorClass::InvalidParameter, message)
    }

    /// The request is valid but not allowed.
    pub fn forbidden(message: impl Into<String>) -> Self {
        Self::new(ErrorClass::Forbidden, message)
    }

    /// Docker has the feature, and this engine does not.
    pub fn unsupported(feature: impl std::fmt::Display) -> Self {
        Self::new(ErrorClass::NotImplemented, format!("{feature} is not supported by this engine"))
    }

    /// A lower layer failed.
    pub fn system(message: impl Into<String>) -> Self {
        Self::new(ErrorClass::System, message)
    }

    /// Attaches the cause.
    pub fn with_source(mut self, source: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        self.source = Some(source.into());
        self
    }

    /// Whether writing to a pipe failed, so that the reader's error is the real cause.
    pub fn is_broken_pipe(&self) -> bool {
        let cause = self.source.as_ref().and_then(|cause| cause.downcast_ref());
        cause.map(std::io::Error::kind) == Some(std::io::ErrorKind::BrokenPipe)
    }

    /// The class, which decides the HTTP status.
    pub fn class(&self) -> ErrorClass {
        self.class
    }
}

/// Turns an I/O error into an engine error with the message `what: cause`.
pub fn io(what: impl std::fmt::Display) -> impl FnOnce(std::io::Error) -> Error {
    move |cause| Error::system(format!("{what}: {}", go_text(&cause))).with_source(cause)
}

/// The text of an I/O error as Go, and so Docker, prints it: `no such file or directory`, without the error number.
pub fn go_text(cause: &std::io::Error) -> String {
    let text = cause.to_string();
    match text.split_once(" (os error") {
        Some((words, _)) => words.to_lowercase(),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn io_errors_have_docker_s_wording() {
        let error = io("open /x")(std::io::Error::from_raw_os_error(2));
        assert_eq!(error.to_string(), "open /x: no such file or directory");
        let error = io("read /x")(std::io::Error::other("It is odd"));
        assert_eq!(error.to_string(), "read /x: It is odd");
    }
}
