//! Passes a task's request about the swarm from a worker to a manager, which hides the confidential values itself.
//!
//! Each request has its own connection, so that it goes to a manager that answers now.

use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::header::{CONTENT_TYPE, HOST, USER_AGENT};
use swarm_access::Caller;
use tokio::time::timeout;

use super::hiding;
use super::routes::Kind;
use crate::cluster::LocalState;
use crate::error::ApiError;
use crate::http::stream::json_line;
use crate::http::version::{ApiVersion, MAX_VERSION};
use crate::state::ApiState;

/// Longer than a manager waits for its leader, so that the manager's own error comes first.
const ANSWER_MAX: Duration = Duration::from_secs(25);
const KEEPALIVE: Duration = Duration::from_millis(if cfg!(test) { 3 } else { 3000 });
/// Two keepalives may be missing.
const IDLE_MAX: Duration = Duration::from_millis(if cfg!(test) { 10 } else { 10_000 });

pub(super) fn is_needed(state: &ApiState, kind: Kind) -> bool {
    let status = state.cluster.status();
    kind.is_of_swarm() && status.state == LocalState::Active && !status.control_available
}

pub(super) async fn serve(
    state: &ApiState,
    kind: Kind,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let answer = timeout(ANSWER_MAX, ask(state, copy(&request)?)).await.map_err(|_| silent())??;
    let (head, body) = answer.into_parts();
    let body = with_idle_limit(body);
    if !kind.is_stream() || !head.status.is_success() {
        return Ok(Response::from_parts(head, body));
    }
    // A manager's socket has both kinds of events. If the manager is lost, the whole stream fails.
    let own = match kind {
        Kind::Events => {
            hiding::apply(&Caller::Task, kind, next.run(request).await).await.into_body()
        }
        _ => Body::empty(),
    };
    let both = stream::select(hiding::lines(own), hiding::lines(body));
    Ok(Response::from_parts(head, Body::from_stream(both.map_ok(|line| json_line(&line)))))
}

/// The manager's side: sends empty lines while a stream is quiet. The kernel of a frozen manager still answers, so only
/// their absence tells the worker that it misses events.
pub(super) fn kept_alive(kind: Kind, response: Response) -> Response {
    if !kind.is_stream() {
        return response;
    }
    response.map(|body| when_quiet(body, KEEPALIVE, || Ok(Bytes::from_static(b"\n"))))
}

fn with_idle_limit(body: Body) -> Body {
    when_quiet(body, IDLE_MAX, || Err(axum::Error::new(silent())))
}

/// Inserts an item each time that a body has been quiet for this long.
fn when_quiet(body: Body, quiet: Duration, item: fn() -> Result<Bytes, axum::Error>) -> Body {
    Body::from_stream(stream::unfold(body.into_data_stream(), move |mut chunks| async move {
        let next = timeout(quiet, chunks.next()).await.unwrap_or_else(|_| Some(item()));
        Some((next?, chunks))
    }))
}

fn silent() -> ApiError {
    ApiError::unavailable("the manager does not answer")
}

/// Leaves out the body, and all headers on which no answer depends.
fn copy(request: &Request) -> Result<Request, ApiError> {
    let version = request.extensions().get::<ApiVersion>().copied().unwrap_or(MAX_VERSION);
    let path = request.uri().path_and_query().map_or("", |path| path.as_str());
    let mut copy = Request::builder()
        .method(request.method())
        .uri(format!("/v{version}{path}"))
        .header(HOST, "manager");
    if let Some(agent) = request.headers().get(USER_AGENT) {
        copy = copy.header(USER_AGENT, agent);
    }
    copy.body(Body::empty()).map_err(|_| ApiError::invalid("the request's path is too long"))
}

async fn ask(state: &ApiState, request: Request) -> Result<Response, ApiError> {
    let lost =
        |error| ApiError::unavailable(format!("the connection to the manager was lost: {error}"));
    let stream = state.cluster.connect_to_manager().await?;
    let mut sender = swarm_http_client::open(stream).await.map_err(lost)?;
    let answer = sender.send_request(request).await.map_err(lost)?;
    Ok((answer.status(), [(CONTENT_TYPE, "application/json")], Body::new(answer.into_body()))
        .into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_quiet_stream_lasts_and_that_of_a_frozen_manager_fails() {
        let quiet = || Body::from_stream(stream::pending::<Result<Bytes, axum::Error>>());
        let first_line = async |body| {
            let mut lines = std::pin::pin!(hiding::lines(with_idle_limit(body)));
            timeout(10 * IDLE_MAX, lines.next()).await
        };
        let live = kept_alive(Kind::Events, Response::new(quiet())).into_body();
        assert!(first_line(live).await.is_err(), "the task gets neither an end nor a keepalive");
        std::assert_matches!(first_line(quiet()).await, Ok(Some(Err(_))));
    }
}
