//! Converts the engine's errors into the API's.

use swarm_api::ApiError;

pub(super) fn refused(error: impl Into<swarm_base::error::Error>) -> ApiError {
    let error = error.into();
    ApiError::new(error.class(), error.to_string())
}
