//! Handlers that change a container: `docker pause`, `unpause` and `update`.

use axum::extract::{Path, Request, State};
use http::StatusCode;
use serde_json::{Value, json};

use super::{create_body, versions};
use crate::error::ApiError;
use crate::http::json::Json;
use crate::http::version::ApiVersion;
use crate::state::ApiState;

pub(super) async fn pause(
    State(state): State<ApiState>,
    Path(id): Path<String>,
) -> Result<StatusCode, ApiError> {
    state.engine.pause_container(&id).await.map(|()| StatusCode::NO_CONTENT)
}

pub(super) async fn unpause(
    State(state): State<ApiState>,
    Path(id): Path<String>,
) -> Result<StatusCode, ApiError> {
    state.engine.unpause_container(&id).await.map(|()| StatusCode::NO_CONTENT)
}

pub(super) async fn update(
    State(state): State<ApiState>,
    Path(id): Path<String>,
    version: ApiVersion,
    request: Request,
) -> Result<Json<Value>, ApiError> {
    let mut body = create_body::read_update(request).await?;
    versions::adjust_update(&mut body, version);
    let warnings = state.engine.update_container(&id, body).await?;
    Ok(Json(json!({ "Warnings": Some(warnings).filter(|warnings| !warnings.is_empty()) })))
}
