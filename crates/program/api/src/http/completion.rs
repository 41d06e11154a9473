//! Completes a request that changes something, even if its client disconnects.
//!
//! The server drops the future of a request whose client has left, which would abandon the change halfway. The body of a
//! response is still dropped, so pulls, builds and other streams end with their clients, as in Docker.

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};

use crate::error::ApiError;

/// These may wait for a long time before their stream begins.
const CANCELLABLE: [&str; 2] = ["/build", "/images/create"];

/// The middleware. The version prefix is already removed.
pub(crate) async fn complete(request: Request, next: Next) -> Response {
    if request.method().is_safe() || CANCELLABLE.contains(&request.uri().path()) {
        return next.run(request).await;
    }
    let served = tokio::spawn(next.run(request)).await;
    served.unwrap_or_else(|error| ApiError::system(error.to_string()).into_response())
}
