//! The kinds of failure that callers tell apart, since the messages are dockerd's and say little about that.

use std::error::Error as _;

use reqwest::StatusCode;
use swarm_base::error::Error;

use super::connection_error::is_tls;
use super::http::Problem;

/// Why a registry has not described an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// It says that it lacks the image.
    Missing,
    /// Nothing listens at its address, or its host has none.
    Absent,
    /// It says that it can't answer now.
    Outage,
    /// Anything else, such as a denial or a bad certificate.
    Other,
}

impl Fault {
    /// The kind of an error of [`RegistryClient`](crate::RegistryClient).
    pub fn of(error: &Error) -> Self {
        match error.source().and_then(|source| source.downcast_ref()) {
            Some(Problem::Refused { code, .. }) => match code.as_str() {
                "MANIFEST_UNKNOWN" | "NAME_UNKNOWN" | "NOT_FOUND" => Self::Missing,
                "TOOMANYREQUESTS" | "UNAVAILABLE" | "UNKNOWN" => Self::Outage,
                _ => Self::Other,
            },
            Some(Problem::Status(StatusCode::NOT_FOUND)) => Self::Missing,
            Some(
                Problem::Status(StatusCode::TOO_MANY_REQUESTS)
                | Problem::TokenRefused(StatusCode::TOO_MANY_REQUESTS, _),
            ) => Self::Outage,
            Some(Problem::Status(status)) if status.is_server_error() => Self::Outage,
            Some(Problem::Transport(request, _)) if request.is_connect() && !is_tls(request) => {
                Self::Absent
            }
            _ => Self::Other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_told_apart() {
        let refused = |code: &str| Problem::Refused { code: code.into(), message: String::new() };
        for (problem, expect) in [
            (refused("MANIFEST_UNKNOWN"), Fault::Missing),
            (Problem::Status(StatusCode::NOT_FOUND), Fault::Missing),
            (refused("DENIED"), Fault::Other),
            (Problem::TokenRefused(StatusCode::TOO_MANY_REQUESTS, String::new()), Fault::Outage),
            (Problem::Unauthorized { url: String::new(), reason: None }, Fault::Other),
            (refused("TOOMANYREQUESTS"), Fault::Outage),
            (Problem::Status(StatusCode::SERVICE_UNAVAILABLE), Fault::Outage),
        ] {
            let error = Error::not_found(problem.to_string()).with_source(problem);
            assert_eq!(Fault::of(&error), expect, "{error}");
        }
    }
}
