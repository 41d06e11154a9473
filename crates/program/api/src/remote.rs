//! Requests to a manager about the container of a task on another node: `docker exec`, `cp`, `logs` and the like.
//!
//! The manager finds the task (`lookup`) and passes the request through a tunnel (`proxy`). The task's node serves it
//! with the usual handlers, for that task's container alone (`scope`).

mod lookup;
mod proxy;
mod scope;
mod target;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};

pub(crate) use lookup::Reference;
pub(crate) use scope::{Scope, TASK_ID};

use crate::error::{ApiError, Class};
use crate::state::ApiState;
use target::{Kind, Target};

/// Separates the ID of a task from that of an exec in the IDs that clients get. So any manager can start the exec.
pub(crate) const EXEC_SEPARATOR: char = '-';

/// The middleware. The version prefix is already removed.
pub(crate) async fn route(State(state): State<ApiState>, request: Request, next: Next) -> Response {
    let target = Target::of(request.method(), request.uri().path());
    let routed = match (request.extensions().get::<Scope>().cloned(), target) {
        (Some(scope), target) => match scope.check(&state, target).await {
            Ok(()) => Ok(next.run(request).await),
            Err(error) => Err(error),
        },
        (None, Some(target)) if target.kind == Kind::Exec => {
            exec(&state, target, request, next).await
        }
        (None, Some(target)) => container(&state, target, request, next).await,
        (None, None) => Ok(next.run(request).await),
    };
    routed.into_response()
}

async fn exec(
    state: &ApiState,
    target: Target,
    mut request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    if target.verb == "json"
        && let Some(interruption) = state.exec_interruptions.take(&target.id)
    {
        return Err(ApiError::unavailable(interruption.to_string()));
    }
    let ids = target.id.split_once(EXEC_SEPARATOR).filter(|_| state.cluster.control().is_ok());
    let Some((task_id, exec_id)) = ids.filter(|(_, exec_id)| lookup::is_container_id(exec_id))
    else {
        return Ok(next.run(request).await);
    };
    target.redirect(&mut request, exec_id)?;
    proxy::forward(state, task_id, &target, request).await
}

/// A container of this node comes first, so nothing changes for requests that Docker would serve.
async fn container(
    state: &ApiState,
    target: Target,
    mut request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let (Some(reference), Ok(control)) = (Reference::parse(&target.id), state.control()) else {
        return Ok(next.run(request).await);
    };
    let missing = match state.engine.inspect_container(&target.id, false).await {
        Err(error) if error.class == Class::NotFound => error,
        _ => return Ok(next.run(request).await),
    };
    let found = match reference.find(&control).await {
        Ok(found) => found.ok_or(missing)?,
        Err(error) if error.class == Class::InvalidParameter => return Err(error),
        // `docker inspect` tries containers first, and goes on to images only after this status.
        Err(error) => {
            return Err(ApiError::not_found(format!(
                "{missing}; other nodes were not asked: {error}"
            )));
        }
    };
    target.redirect(&mut request, &found.container_id)?;
    if found.node_id == state.cluster.status().node_id {
        return Ok(next.run(request).await);
    }
    proxy::forward(state, &found.task_id, &target, request).await
}
