//! `docker stats`: samples of what a container uses, each with the one before it.

use std::time::Duration;

use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use bollard_stubs::models::ContainerStatsResponse;
use futures::stream;

use crate::engine_backend::EngineResult;
use crate::error::ApiError;
use crate::http::json::Json;
use crate::http::params::Params;
use crate::http::shape::Field::{Map, Null, Number, Object, Optional, Text};
use crate::http::shape::{Shape, Shaped};
use crate::http::stream::{json_line, streaming};
use crate::state::ApiState;

/// The time between two samples of a stream.
const PERIOD: Duration = Duration::from_secs(1);
/// The time between the two samples of a single response, from which clients compute the share of the processors.
const SHORT_PERIOD: Duration = Duration::from_millis(100);

const STATS: Shape = &[
    ("read", Text),
    ("preread", Text),
    ("pids_stats", Map),
    ("blkio_stats", Object(BLKIO)),
    ("num_procs", Number),
    ("storage_stats", Map),
    ("cpu_stats", Object(CPU)),
    ("precpu_stats", Object(CPU)),
    ("memory_stats", Map),
    ("name", Text),
    ("id", Text),
    ("networks", Optional),
];
const BLKIO: Shape = &[
    ("io_service_bytes_recursive", Null),
    ("io_serviced_recursive", Null),
    ("io_queue_recursive", Null),
    ("io_service_time_recursive", Null),
    ("io_wait_time_recursive", Null),
    ("io_merged_recursive", Null),
    ("io_time_recursive", Null),
    ("sectors_recursive", Null),
];
const CPU: Shape = &[
    ("cpu_usage", Object(USAGE)),
    ("system_cpu_usage", Optional),
    ("online_cpus", Optional),
    ("throttling_data", Object(THROTTLING)),
];
const USAGE: Shape = &[
    ("total_usage", Number),
    ("percpu_usage", Optional),
    ("usage_in_kernelmode", Number),
    ("usage_in_usermode", Number),
];
const THROTTLING: Shape =
    &[("periods", Number), ("throttled_periods", Number), ("throttled_time", Number)];

pub(super) async fn stats(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    let first = state.engine.container_stats(&id).await?;
    // The name may change hands while the client follows.
    let id = first.id.clone().unwrap_or(id);
    if !params.flag_or("stream", true) {
        let is_running = first.cpu_stats.is_some();
        if params.flag("one-shot") || !is_running {
            return Ok(Json(Shaped::new(STATS, &first)?).into_response());
        }
        tokio::time::sleep(SHORT_PERIOD).await;
        let next = state.engine.container_stats(&id).await?;
        return Ok(Json(Shaped::new(STATS, &after(&first, next))?).into_response());
    }
    let samples = stream::unfold(Some((None, first)), move |samples| {
        let state = state.clone();
        let id = id.clone();
        async move {
            let (before, current) = samples?;
            let shown = match &before {
                Some(before) => after(before, current.clone()),
                None => current.clone(),
            };
            let line = json_line(&Shaped::new(STATS, &shown).ok()?);
            tokio::time::sleep(if before.is_none() { SHORT_PERIOD } else { PERIOD }).await;
            // The stream ends when the container is removed.
            let next: EngineResult<_> = state.engine.container_stats(&id).await;
            Some((Ok(line), next.ok().map(|next| (Some(current), next))))
        }
    });
    Ok(streaming("application/json", samples))
}

/// A sample with the values of the one before it.
fn after(
    before: &ContainerStatsResponse,
    current: ContainerStatsResponse,
) -> ContainerStatsResponse {
    let preread = before.read.clone();
    let precpu_stats = before.cpu_stats.clone();
    ContainerStatsResponse { preread, precpu_stats, ..current }
}
