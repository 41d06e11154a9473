//! Converts the engine's errors into the API's.

use swarm_api::ApiError;
use swarm_api::engine_backend::lookup::{LookupError, LookupFault};
use swarm_base::ErrorClass;
use swarm_base::error::Error;
use swarm_registry::Fault;

pub(super) fn refused(error: impl Into<Error>) -> ApiError {
    let error = error.into();
    ApiError::new(error.class(), error.to_string())
}

/// Like [`refused`], with the kind of the registry's failure.
pub(super) fn lookup_failed(error: impl Into<Error>) -> LookupError {
    let error = error.into();
    let fault = match Fault::of(&error) {
        Fault::Missing => LookupFault::Missing,
        Fault::Absent => LookupFault::Absent,
        Fault::Outage => LookupFault::Outage,
        Fault::Other => LookupFault::Other,
    };
    LookupError { fault, error: refused(error) }
}

/// The error of a pull. Like dockerd, it never has the status 401, after which the `docker` command waits for a login.
pub(super) fn pull_failed(error: Error) -> Error {
    if error.class() == ErrorClass::Unauthorized {
        return Error::system(error.to_string()).with_source(error);
    }
    error
}
