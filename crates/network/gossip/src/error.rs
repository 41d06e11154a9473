//! Why a message was refused.

/// The crate's error.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The sender has none of this member's keys.
    #[error("the message is not encrypted with a key of this swarm")]
    Foreign,
    /// The message is longer than [`crate::MESSAGE_BYTES_MAX`].
    #[error("the message is too long")]
    TooLong,
    /// The named part of the message is cut off or invalid.
    #[error("the message has a malformed {0}")]
    Malformed(&'static str),
    /// A message of memberlist can't be decoded.
    #[error(transparent)]
    MessagePack(#[from] rmp_serde::decode::Error),
    /// A message of NetworkDB can't be decoded.
    #[error(transparent)]
    Protobuf(#[from] prost::DecodeError),
}
