//! Tells `swarm deploy` whether a new build is as good as the one that a service has.

use axum::extract::{Path, State};
use serde_json::{Value, json};
use swarm_proto::v1;
use swarm_proto::v1::task_spec::Runtime;

use crate::error::ApiError;
use crate::http::json::Json;
use crate::local_image;
use crate::state::ApiState;

/// What an image was built from, if this daemon has built it lately.
pub(super) async fn inputs(
    State(state): State<ApiState>,
    Path(id): Path<String>,
) -> Result<Json<Value>, ApiError> {
    let inputs = state.builder.as_ref().and_then(|builder| builder.inputs(&id));
    inputs.map(Json).ok_or_else(|| ApiError::not_found(format!("the inputs of {id} are not known")))
}

/// The build in a service's specification, and whether the swarm still has it.
pub(super) async fn of_service(
    State(state): State<ApiState>,
    Path(service_id): Path<String>,
) -> Result<Json<Value>, ApiError> {
    let (id, is_running) = stored_build(&state, &service_id)
        .ok_or_else(|| ApiError::not_found(format!("service {service_id} has no build")))?;
    let is_available = is_running || local_image::with_id(&state, &id).await.is_some();
    Ok(Json(json!({ "Id": id, "IsAvailable": is_available })))
}

/// The build's ID, and whether a task runs it.
fn stored_build(state: &ApiState, service_id: &str) -> Option<(String, bool)> {
    let tables = state.cluster.tables()?;
    let id = build_id(tables.get::<v1::Service>(service_id)?.task_spec()?)?;
    let is_running = tables.tasks_by_service(service_id).any(|task| {
        task.state() == v1::TaskState::Running
            && task.desired_state() == v1::TaskState::Running
            && task.spec.as_deref().and_then(build_id) == Some(id)
    });
    Some((id.to_owned(), is_running))
}

fn build_id(task: &v1::TaskSpec) -> Option<&str> {
    let Runtime::Container(container) = task.runtime.as_ref()? else { return None };
    Some(&container.local_image.as_ref()?.id)
}
