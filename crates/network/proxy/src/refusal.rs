//! The proxy's own answers to requests that it does not pass on.

use http::StatusCode;

#[derive(Debug, Clone, Copy, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("The request must name exactly one valid host.")]
    Host,
    #[error("The length of the request's body is ambiguous.")]
    Framing,
    #[error("The request's body is incomplete or malformed.")]
    Body,
    #[error("The path must not have the segment \"..\".")]
    Path,
    #[error("The method CONNECT is not allowed.")]
    Connect,
    #[error("No service has a route for this host and path.")]
    NoRoute,
    #[error("This site has no certificate yet.")]
    NoCertificate,
    #[error("No task of the service accepts connections.")]
    NoBackend,
    #[error("The service's task has sent no valid answer.")]
    BrokenAnswer,
    #[error("The service's task has not answered in time.")]
    Timeout,
}

impl Refusal {
    pub(crate) fn status(self) -> StatusCode {
        match self {
            Self::Host | Self::Framing | Self::Body | Self::Path => StatusCode::BAD_REQUEST,
            Self::Connect => StatusCode::METHOD_NOT_ALLOWED,
            Self::NoRoute => StatusCode::NOT_FOUND,
            Self::NoCertificate | Self::NoBackend => StatusCode::SERVICE_UNAVAILABLE,
            Self::BrokenAnswer => StatusCode::BAD_GATEWAY,
            Self::Timeout => StatusCode::GATEWAY_TIMEOUT,
        }
    }
}
