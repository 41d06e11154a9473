//! How the lookup of an image in its registry fails.

use crate::error::ApiError;

/// A registry has not described an image.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{error}")]
pub struct LookupError {
    /// Decides whether a manager's build may stand in for the image.
    pub fault: LookupFault,
    /// What the client is told.
    pub error: ApiError,
}

/// Why a registry has not described an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LookupFault {
    /// It says that it lacks the image.
    Missing,
    /// Nothing listens at its address, or its host has none. Builds often have such names.
    Absent,
    /// It says that it can't answer now.
    Outage,
    /// It has not answered in time. It may be slow, or the swarm may never reach it.
    Silent,
    /// Anything else, such as a denial or a bad certificate.
    Other,
}
