//! Handlers for images in registries.

use std::time::Duration;

use axum::extract::{Path, State};
use bollard_stubs::models::DistributionInspect;
use http::HeaderMap;

use crate::error::ApiError;
use crate::http::json::Json;
use crate::http::registry_auth;
use crate::local_image;
use crate::state::ApiState;

/// `docker service create` waits for this response, so a network that drops packets must not delay it for longer.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn inspect(
    State(state): State<ApiState>,
    Path(rest): Path<String>,
    headers: HeaderMap,
) -> Result<Json<DistributionInspect>, ApiError> {
    let Some(name) = rest.strip_suffix("/json") else {
        return Err(ApiError::not_found("page not found"));
    };
    let auth = registry_auth::encoded(&headers);
    let found = tokio::time::timeout(LOOKUP_TIMEOUT, state.engine.distribution(name, &auth)).await;
    let failure = match found {
        Ok(Ok(found)) => return Ok(Json(found)),
        Ok(Err(error)) => error,
        Err(_) => ApiError::unavailable(format!("the registry of {name} does not answer")),
    };
    local_image::describe(&state, name, &headers).await.map(Json).ok_or(failure)
}
