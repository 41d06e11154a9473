//! Handlers for plugins.

use axum::body::Body;
use axum::extract::{FromRequest as _, Path, Request, State};
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode};
use serde_json::Value;

use super::backend::{PluginBackend, PullPlugin};
use crate::error::ApiError;
use crate::http::body::JsonBody;
use crate::http::json::Json;
use crate::http::params::Params;
use crate::http::registry_auth;
use crate::http::stream::json_lines;
use crate::http::upload::reader;
use crate::state::ApiState;

pub(super) async fn list(
    State(state): State<ApiState>,
    params: Params,
) -> Result<Json<Vec<Value>>, ApiError> {
    backend(&state)?.list(&params.filters(&["capability", "enabled"])?).map(Json)
}

pub(super) async fn inspect(
    State(state): State<ApiState>,
    Path(rest): Path<String>,
) -> Result<Json<Value>, ApiError> {
    let name = rest.strip_suffix("/json").ok_or_else(|| ApiError::not_found("page not found"))?;
    backend(&state)?.inspect(name).map(Json)
}

pub(super) async fn create(
    State(state): State<ApiState>,
    params: Params,
    body: Body,
) -> Result<StatusCode, ApiError> {
    backend(&state)?.create(params.get("name"), reader(body)).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn privileges(
    State(state): State<ApiState>,
    params: Params,
    headers: HeaderMap,
) -> Result<Json<Value>, ApiError> {
    let auth = registry_auth::encoded(&headers);
    backend(&state)?.privileges(params.get("remote"), &auth).await.map(Json)
}

pub(super) async fn install(
    State(state): State<ApiState>,
    params: Params,
    request: Request,
) -> Result<Response, ApiError> {
    let request = pull_request(params.get("name"), &params, request).await?;
    let (name, progress) = backend(&state)?.install(request).await?;
    // The client goes on with this name.
    Ok(([("Docker-Plugin-Name", name)], json_lines(progress)).into_response())
}

pub(super) async fn write_named(
    State(state): State<ApiState>,
    Path(rest): Path<String>,
    params: Params,
    request: Request,
) -> Result<Response, ApiError> {
    let plugins = backend(&state)?;
    match rest.rsplit_once('/') {
        Some((name, "enable")) => {
            plugins.enable(name, params.number("timeout")?.unwrap_or(0)).await?;
            Ok(StatusCode::OK.into_response())
        }
        Some((name, "disable")) => {
            plugins.disable(name, params.flag("force")).await?;
            Ok(StatusCode::OK.into_response())
        }
        Some((name, "set")) => {
            let JsonBody(assignments) =
                JsonBody::<Option<Vec<String>>>::from_request(request, &()).await?;
            plugins.set(name, assignments.unwrap_or_default()).await?;
            Ok(StatusCode::NO_CONTENT.into_response())
        }
        Some((name, "upgrade")) => {
            plugins.upgrade(pull_request(name, &params, request).await?).await.map(json_lines)
        }
        Some((name, "push")) => {
            let auth = registry_auth::encoded(request.headers());
            plugins.push(name, &auth).await.map(json_lines)
        }
        _ => Err(ApiError::not_found("page not found")),
    }
}

pub(super) async fn remove(
    State(state): State<ApiState>,
    Path(name): Path<String>,
    params: Params,
) -> Result<StatusCode, ApiError> {
    backend(&state)?.remove(&name, params.flag("force")).await?;
    Ok(StatusCode::OK)
}

async fn pull_request(
    name: &str,
    params: &Params,
    request: Request,
) -> Result<PullPlugin, ApiError> {
    let auth = registry_auth::encoded(request.headers());
    let JsonBody(granted) = JsonBody::<Option<Vec<Value>>>::from_request(request, &()).await?;
    let remote = params.get("remote").to_owned();
    let name = name.to_owned();
    Ok(PullPlugin { remote, name, auth, granted: granted.unwrap_or_default() })
}

fn backend(state: &ApiState) -> Result<&dyn PluginBackend, ApiError> {
    let missing = || ApiError::not_implemented("plugins are not supported by this daemon");
    state.plugins.as_deref().ok_or_else(missing)
}
