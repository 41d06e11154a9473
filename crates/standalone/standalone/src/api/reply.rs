//! The manager's own responses: JSON, and errors as plain text, like the original's.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use http::{HeaderValue, StatusCode, header};
use serde::Serialize;
use swarm_http::body::BodyError;
use swarm_http::json;

use crate::cluster::{CreateError, NotDiscovered, NotRemembered, Unclear};
use crate::container_config::ConfigError;
use crate::engine::EngineError;
use crate::scheduler::PlacementError;

/// How many candidates the error for an ambiguous name lists.
const MEANT_MAX: usize = 5;

/// An error response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
}

pub(crate) type Reply = Result<Response<Body>, Failure>;

impl Failure {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(crate) fn internal(message: impl Into<String>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    }

    /// The error for a name that matches nothing, with the given message, or more than one thing.
    pub(crate) fn unclear(name: &str, why: Unclear, missing: impl Into<String>) -> Self {
        let Unclear::Several(mut meant) = why else { return Self::not_found(missing) };
        meant.sort();
        let others = meant.len().saturating_sub(MEANT_MAX);
        meant.truncate(MEANT_MAX);
        let others = if others > 0 { format!(" and {others} more") } else { String::new() };
        Self::bad_request(format!("{name} is ambiguous: it may be {}{others}", meant.join(", ")))
    }

    pub(crate) fn answer(self) -> Response<Body> {
        tracing::error!(status = self.status.as_u16(), "HTTP error: {}", self.message);
        let mut response = (self.status, format!("{}\n", self.message)).into_response();
        let nosniff = HeaderValue::from_static("nosniff");
        response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, nosniff);
        response
    }
}

impl From<EngineError> for Failure {
    fn from(error: EngineError) -> Self {
        match error {
            EngineError::Refused { status, message } => Self { status, message },
            other => Self::internal(other.to_string()),
        }
    }
}

impl From<BodyError> for Failure {
    fn from(error: BodyError) -> Self {
        let status = match error {
            BodyError::Busy => StatusCode::SERVICE_UNAVAILABLE,
            BodyError::TooLarge(_) => StatusCode::PAYLOAD_TOO_LARGE,
            _ => StatusCode::BAD_REQUEST,
        };
        Self::new(status, error.to_string())
    }
}

impl From<json::Error> for Failure {
    fn from(error: json::Error) -> Self {
        BodyError::from(error).into()
    }
}

impl From<NotDiscovered> for Failure {
    fn from(error: NotDiscovered) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string())
    }
}

impl From<NotRemembered> for Failure {
    fn from(error: NotRemembered) -> Self {
        Self::internal(error.to_string())
    }
}

impl From<PlacementError> for Failure {
    fn from(error: PlacementError) -> Self {
        Self::internal(error.to_string())
    }
}

impl From<CreateError> for Failure {
    fn from(error: CreateError) -> Self {
        match error {
            CreateError::NameTaken(_) => Self::new(StatusCode::CONFLICT, error.to_string()),
            CreateError::Engine(error) => error.into(),
            CreateError::Body(error) | CreateError::Config(ConfigError::Body(error)) => {
                error.into()
            }
            other => Self::internal(other.to_string()),
        }
    }
}

/// JSON with status 200.
pub(crate) fn json(value: &impl Serialize) -> Reply {
    json_with(StatusCode::OK, value)
}

/// A list as JSON. Each entry is written before the next one is built: tens of thousands at once would take much
/// memory.
pub(crate) fn json_list(entries: impl Iterator<Item = impl Serialize>) -> Reply {
    let mut text = vec![b'['];
    for (number, entry) in entries.enumerate() {
        if number > 0 {
            text.push(b',');
        }
        serde_json::to_writer(&mut text, &entry)
            .map_err(|error| Failure::internal(error.to_string()))?;
    }
    text.push(b']');
    Ok(([(header::CONTENT_TYPE, "application/json")], text).into_response())
}

/// JSON with this status.
pub(crate) fn json_with(status: StatusCode, value: &impl Serialize) -> Reply {
    let text =
        serde_json::to_string(value).map_err(|error| Failure::internal(error.to_string()))?;
    Ok((status, [(header::CONTENT_TYPE, "application/json")], text).into_response())
}

/// A status without a body.
pub(crate) fn empty(status: StatusCode) -> Reply {
    Ok(status.into_response())
}
