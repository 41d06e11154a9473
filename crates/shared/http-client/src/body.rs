//! Reads the body of a response into memory, up to a limit.

use bytes::Bytes;
use http_body::Body;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use thiserror::Error;

use crate::BoxError;

/// A body could not be read to its end.
#[derive(Debug, Error)]
pub enum ReadError {
    /// The body is longer than the limit.
    #[error("length limit exceeded")]
    TooLong,
    /// The connection broke.
    #[error(transparent)]
    Broken(BoxError),
}

/// Reads a whole body.
///
/// # Errors
/// [`ReadError::TooLong`] as soon as more than `bytes_max` bytes have arrived.
pub async fn read_body(
    body: impl Body<Error: Into<BoxError>>,
    bytes_max: usize,
) -> Result<Bytes, ReadError> {
    match Limited::new(body, bytes_max).collect().await {
        Ok(collected) => Ok(collected.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => Err(ReadError::TooLong),
        Err(error) => Err(ReadError::Broken(error)),
    }
}
