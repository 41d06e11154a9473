//! Handlers for images in registries.

use axum::extract::{Path, State};
use bollard_stubs::models::DistributionInspect;
use http::HeaderMap;

use super::lookup::look_up;
use crate::error::ApiError;
use crate::http::json::Json;
use crate::http::registry_auth;
use crate::local_image;
use crate::state::ApiState;

pub(super) async fn inspect(
    State(state): State<ApiState>,
    Path(rest): Path<String>,
    headers: HeaderMap,
) -> Result<Json<DistributionInspect>, ApiError> {
    let Some(name) = rest.strip_suffix("/json") else {
        return Err(ApiError::not_found("page not found"));
    };
    let auth = registry_auth::encoded(&headers);
    match look_up(&state, name, &auth).await {
        Ok(found) => Ok(Json(found)),
        Err(error) => local_image::describe(&state, name, &headers).await.map(Json).ok_or(error),
    }
}
