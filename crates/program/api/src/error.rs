//! The error of every request that fails: a message for users, and a class that decides the HTTP status.
//!
//! The classes are those of moby's `errdefs`. The code that refuses a request provides the message; this module knows
//! no resources.

use axum::response::{IntoResponse, Response};
use http::StatusCode;
use serde_json::json;

use crate::http::json::Json;

pub use swarm_base::ErrorClass as Class;

/// The HTTP status of a class.
pub(crate) fn status_of(class: Class) -> StatusCode {
    StatusCode::from_u16(class.http_status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

/// An error: its class, and the message that the client shows.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    /// Decides the HTTP status.
    pub class: Class,
    /// The message that the client shows, in Docker's wording.
    pub message: String,
}

impl ApiError {
    /// An error of the given class.
    pub fn new(class: Class, message: impl Into<String>) -> Self {
        Self { class, message: message.into() }
    }

    /// The request is invalid.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(Class::InvalidParameter, message)
    }

    /// An object in the request does not exist.
    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(Class::NotFound, message)
    }

    /// This daemon lacks the feature.
    pub fn not_implemented(message: impl Into<String>) -> Self {
        Self::new(Class::NotImplemented, message)
    }

    /// Not possible now, but perhaps later or on another node.
    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(Class::Unavailable, message)
    }

    /// The daemon failed.
    pub fn system(message: impl Into<String>) -> Self {
        Self::new(Class::System, message)
    }
}

impl From<tonic::Status> for ApiError {
    /// Keeps the format in which Go's gRPC library prints errors, since clients know it.
    fn from(status: tonic::Status) -> Self {
        let class = Class::of_grpc_code(status.code() as i32);
        Self::new(
            class,
            format!("rpc error: code = {:?} desc = {}", status.code(), status.message()),
        )
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let status = status_of(self.class);
        if status == StatusCode::NOT_MODIFIED {
            return status.into_response();
        }
        tracing::debug!(status = status.as_u16(), message = self.message, "request refused");
        (status, Json(json!({ "message": self.message }))).into_response()
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn maps_grpc_codes_to_dockers_statuses() {
        let table = [
            (Code::InvalidArgument, 400),
            (Code::FailedPrecondition, 400),
            (Code::NotFound, 404),
            (Code::AlreadyExists, 409),
            (Code::PermissionDenied, 403),
            (Code::Unauthenticated, 401),
            (Code::Unimplemented, 501),
            (Code::Unavailable, 503),
            (Code::Unknown, 500),
        ];
        for (code, status) in table {
            let error = ApiError::from(tonic::Status::new(code, "why"));
            assert_eq!(error.class.http_status(), status, "{code:?}");
            assert_eq!(error.message, format!("rpc error: code = {code:?} desc = why"));
        }
    }
}
