//! Errors of request handlers and their conversion to gRPC statuses.
//!
//! SwarmKit's services return some store errors with the code `Unknown`, and clients know these messages.

use swarm_sites::admission::RouteError;
use swarm_store::Error;
use tonic::{Code, Status};

/// An error in a transaction or handler. It becomes the caller's [`Status`].
#[derive(Debug)]
pub(crate) enum Failure {
    /// Refused by this service.
    Refused(Box<Status>),
    /// Refused by the store.
    Store(Error),
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        Failure::Refused(Box::new(status))
    }
}

impl From<RouteError> for Failure {
    fn from(error: RouteError) -> Self {
        Status::invalid_argument(error.to_string()).into()
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Failure::Store(error)
    }
}

impl From<Failure> for Status {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Refused(status) => *status,
            Failure::Store(error) => Status::new(code(&error), error.to_string()),
        }
    }
}

fn code(error: &Error) -> Code {
    match error {
        Error::NotLeader | Error::LeadershipLost | Error::Log(_) => Code::Unavailable,
        Error::TooLarge { .. } => Code::InvalidArgument,
        Error::DiskFull => Code::ResourceExhausted,
        Error::Undecodable { .. } => Code::Internal,
        Error::Exists { .. }
        | Error::NotFound { .. }
        | Error::NameConflict { .. }
        | Error::OutOfSequence { .. } => Code::Unknown,
    }
}
