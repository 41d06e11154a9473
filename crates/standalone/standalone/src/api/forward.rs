//! Passes requests on to an engine unchanged, and returns its responses.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::IntoResponse as _;
use http::{Request, header};
use swarm_http_client::read_body;

use super::reply::Reply;
use super::route::without_version;
use crate::engine::Engine;

/// Limits for reading an engine's refusal.
const REFUSAL_BYTES_MAX: usize = 64 << 10;
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(10);

/// Passes a request on, under the API version that the client asked for.
pub(super) async fn forward(engine: &Arc<Engine>, request: Request<Body>, path: &str) -> Reply {
    let path = versioned(&request, path);
    let query = request.uri().query().map_or_default(|query| format!("?{query}"));
    let answer = engine.target().forward(request, &format!("{path}{query}")).await;
    engine.note(&answer);
    let answer = answer?;
    let status = answer.status();
    if !(status.is_client_error() || status.is_server_error()) {
        return Ok(answer);
    }
    // Read a refusal in full before returning it, because nobody reads the rest of the request any more.
    let (mut parts, body) = answer.into_parts();
    let words = read_body(body, REFUSAL_BYTES_MAX);
    let words = tokio::time::timeout(REFUSAL_TIMEOUT, words).await;
    let words = match words {
        Ok(Ok(words)) => words,
        Ok(Err(error)) => return Err(engine.target().nonsense(error).into()),
        Err(_) => return Err(engine.target().nonsense("its refusal does not end").into()),
    };
    parts.headers.remove(header::CONTENT_LENGTH);
    Ok((parts, words).into_response())
}

/// Adds the API version that the client asked for to a path.
pub(super) fn versioned(request: &Request<Body>, path: &str) -> String {
    let original = request.uri().path();
    let version = &original[..original.len() - without_version(original).len()];
    format!("{version}{path}")
}
