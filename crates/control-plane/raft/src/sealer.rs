//! The interface for encryption at rest.
//!
//! This crate has no cipher: [`Plain`] does not encrypt. Mirrors SwarmKit's `manager/encryption`.

/// Why data could not be decrypted. Never contains data or keys.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SealError {
    /// No known key decrypts the record.
    #[error("no known key decrypts the record")]
    UnknownKey,
    /// The record was modified after encryption.
    #[error("the record does not authenticate")]
    Tampered,
}

/// Encrypts entries and snapshots before they are written to disk.
pub trait Sealer: Send + Sync {
    /// Encrypts `plain`.
    fn seal(&self, plain: Vec<u8>) -> Vec<u8>;

    /// Decrypts `sealed`.
    ///
    /// # Errors
    /// [`SealError`] if no known key decrypts the data, or if it was modified.
    fn open(&self, sealed: &[u8]) -> Result<Vec<u8>, SealError>;
}

/// Does not encrypt anything.
#[derive(Debug, Clone, Copy, Default)]
pub struct Plain;

impl Sealer for Plain {
    fn seal(&self, plain: Vec<u8>) -> Vec<u8> {
        plain
    }

    fn open(&self, sealed: &[u8]) -> Result<Vec<u8>, SealError> {
        Ok(sealed.to_vec())
    }
}
