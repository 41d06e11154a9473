//! The crate's only error.

/// A text is malformed. The message is Docker's.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

pub(crate) type Result<T> = std::result::Result<T, Error>;

impl Error {
    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self(message.into())
    }
}

impl From<Error> for swarm_base::error::Error {
    fn from(error: Error) -> Self {
        Self::invalid(error.to_string())
    }
}
