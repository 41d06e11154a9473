//! Passes a task's request about the swarm from a worker to a manager, which hides the confidential values itself.
//!
//! Each request has its own connection, so that it goes to a manager that answers now.

use axum::body::Body;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use futures::TryStreamExt as _;
use http::header::{CONTENT_TYPE, HOST, USER_AGENT};
use swarm_access::Caller;

use super::hiding;
use super::routes::Kind;
use crate::cluster::LocalState;
use crate::error::ApiError;
use crate::http::stream::json_line;
use crate::http::version::{ApiVersion, MAX_VERSION};
use crate::state::ApiState;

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
    let copy = copy(&request)?;
    let answer = ask(state, copy).await?;
    if kind != Kind::Events || !answer.status().is_success() {
        return Ok(answer);
    }
    // A manager's socket has both kinds of events. If the manager is lost, the whole stream fails.
    let (head, own) =
        hiding::apply(&Caller::Task, kind, next.run(request).await).await.into_parts();
    let both = futures::stream::select(hiding::lines(own), hiding::lines(answer.into_body()));
    Ok(Response::from_parts(head, Body::from_stream(both.map_ok(|line| json_line(&line)))))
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
