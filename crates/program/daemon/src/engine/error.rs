//! Converts the engine's errors into the API's.

use swarm_api::ApiError;
use swarm_api::engine_backend::lookup::{LookupError, LookupFault};
use swarm_registry::Fault;

pub(super) fn refused(error: impl Into<swarm_base::error::Error>) -> ApiError {
    let error = error.into();
    ApiError::new(error.class(), error.to_string())
}

/// Like [`refused`], with the kind of the registry's failure.
pub(super) fn lookup_failed(error: impl Into<swarm_base::error::Error>) -> LookupError {
    let error = error.into();
    let fault = match Fault::of(&error) {
        Fault::Missing => LookupFault::Missing,
        Fault::Absent => LookupFault::Absent,
        Fault::Outage => LookupFault::Outage,
        Fault::Other => LookupFault::Other,
    };
    LookupError { fault, error: refused(error) }
}
