//! Handlers for tasks.

use axum::extract::{Path, State};
use axum::response::Response;
use http::HeaderMap;
use swarm_proto::v1;
use swarm_proto::v1::TaskState;
use swarm_proto::v1::list_tasks_request::Filters as ListFilters;
use swarm_proto::v1::task_spec::Runtime;

use super::encoded;
use crate::Filters;
use crate::control::Control;
use crate::convert::task;
use crate::error::{ApiError, Class};
use crate::http::client::is_docker;
use crate::http::json::Json;
use crate::http::list::JsonList;
use crate::http::logs::{Layout, respond};
use crate::http::params::Params;
use crate::http::version::ApiVersion;
use crate::services::logs::{cluster_logs, read_cluster_logs};
use crate::state::ApiState;
use crate::wire;

const FILTERS: [&str; 8] =
    ["name", "id", "label", "service", "node", "desired-state", "_up-to-date", "runtime"];

pub(super) async fn list(
    State(state): State<ApiState>,
    params: Params,
    headers: HeaderMap,
) -> Result<JsonList, ApiError> {
    let filters = params.filters(&FILTERS)?;
    let control = state.control()?;
    let mut request = list_filters(&control, &filters).await?;
    let mut unknown = Vec::new();
    for service in filters.get("service") {
        request.service_ids.push(match control.find_service(service).await {
            Ok(service) => service.id,
            // A service may already be removed while its tasks still exist under its ID.
            Err(error) if error.class == Class::NotFound => {
                unknown.push((service, error));
                service.clone()
            }
            Err(error) => return Err(error),
        });
    }
    // Programs may compare the images of tasks with that of their service, so only `docker` is shown the builds.
    let convert = if is_docker(&headers) { task::task_json_with_build } else { task::task_json };
    let request = v1::ListTasksRequest { filters: Some(request) };
    let mut tasks = encoded::list(&control, request, convert).await?;
    for (service, error) in unknown {
        if tasks.iter().all(|task| task.summary.service_id != *service) {
            return Err(error);
        }
    }
    // Clients regard the newest task of a slot as the current one, or the first of two that were created at the same
    // time.
    tasks.sort_by_key(|task| task.summary.desired_state);
    Ok(JsonList::of(tasks.into_iter()))
}

/// Converts all filters but `service`. Clients may name nodes, while the control service needs their IDs.
async fn list_filters(control: &Control, filters: &Filters) -> Result<ListFilters, ApiError> {
    let mut request = ListFilters {
        name_prefixes: filters.list("name"),
        id_prefixes: filters.list("id"),
        labels: filters.pairs("label"),
        up_to_date: !filters.get("_up-to-date").is_empty(),
        runtimes: match filters.get("runtime") {
            [] => vec!["container".to_owned()],
            runtimes => runtimes.to_vec(),
        },
        ..Default::default()
    };
    for name in filters.get("desired-state").iter().filter(|name| !name.is_empty()) {
        let state = TaskState::from_str_name(&name.to_uppercase());
        let state = state
            .ok_or_else(|| ApiError::invalid(format!("Invalid desired-state filter: '{name}'")))?;
        request.desired_states.push(state.into());
    }
    for node in filters.get("node") {
        request.node_ids.push(control.find_node(node).await?.id);
    }
    Ok(request)
}

pub(super) async fn inspect(
    State(state): State<ApiState>,
    Path(id): Path<String>,
) -> Result<Json<wire::Task>, ApiError> {
    Ok(Json(task::task_json(&state.control()?.find_task(&id).await?)))
}

pub(super) async fn logs(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
    version: ApiVersion,
    headers: http::HeaderMap,
) -> Result<Response, ApiError> {
    let options = read_cluster_logs(&params)?;
    let task = state.control()?.find_task(&id).await?;
    let runtime = task.runtime();
    let Some(Runtime::Container(container)) = runtime else {
        return Err(ApiError::invalid("logs only supported on container tasks"));
    };
    let tty = container.tty;
    let selector = v1::LogSelector { task_ids: vec![task.id], ..Default::default() };
    let lines = cluster_logs(&state, selector, options).await?;
    Ok(respond(lines, Layout::of(&params, &headers, tty), version))
}
