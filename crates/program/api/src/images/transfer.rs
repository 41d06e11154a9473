//! Handlers for `docker commit`, `save`, `push` and `search`.

use axum::extract::State;
use axum::response::Response;
use bollard_stubs::models::ContainerConfig;
use futures::TryStreamExt;
use http::{HeaderMap, StatusCode};
use serde_json::{Value, json};

use super::handlers::with_tag;
use super::platform;
use crate::engine_backend::transfer::CommitContainer;
use crate::error::ApiError;
use crate::http::body::JsonBody;
use crate::http::json::Json;
use crate::http::params::Params;
use crate::http::registry_auth;
use crate::http::stream::{json_lines, streaming};
use crate::state::ApiState;

const SEARCH_FILTERS: [&str; 3] = ["is-automated", "is-official", "stars"];

pub(super) async fn commit(
    State(state): State<ApiState>,
    params: Params,
    JsonBody(config): JsonBody<Option<ContainerConfig>>,
) -> Result<(StatusCode, Json<Value>), ApiError> {
    let options = CommitContainer {
        reference: retagged(params.get("repo"), params.get("tag")),
        author: params.get("author").to_owned(),
        comment: params.get("comment").to_owned(),
        config: config.unwrap_or_default(),
        changes: params.all("changes"),
        pause: params.get("pause").is_empty() || params.flag("pause"),
    };
    let id = state.engine.commit_container(params.get("container"), options).await?;
    Ok((StatusCode::CREATED, Json(json!({ "Id": id }))))
}

pub(super) async fn save_all(
    State(state): State<ApiState>,
    params: Params,
) -> Result<Response, ApiError> {
    save(&state, params.all("names"), &params).await
}

pub(super) async fn save(
    state: &ApiState,
    names: Vec<String>,
    params: &Params,
) -> Result<Response, ApiError> {
    let archive = state.engine.save_images(names, platform::of(params)?).await?;
    // After an error the client only sees that the response breaks off.
    let log = |error: &ApiError| tracing::warn!(%error, "an archive of images is incomplete");
    Ok(streaming("application/x-tar", archive.inspect_err(log)))
}

pub(super) async fn push(
    state: &ApiState,
    name: &str,
    params: &Params,
    headers: &HeaderMap,
) -> Result<Response, ApiError> {
    let reference = retagged(name, params.get("tag"));
    let auth = registry_auth::encoded(headers);
    state.engine.push_image(&reference, platform::of(params)?, &auth).await.map(json_lines)
}

pub(super) async fn search(
    State(state): State<ApiState>,
    params: Params,
    headers: HeaderMap,
) -> Result<Json<Value>, ApiError> {
    let limit = params.number("limit")?.unwrap_or(0);
    let filters = params.filters(&SEARCH_FILTERS)?;
    let auth = registry_auth::encoded(&headers);
    state.engine.search_images(params.get("term"), limit, filters, &auth).await.map(Json)
}

/// A name with `tag`, which replaces the tag that the name has.
fn retagged(name: &str, tag: &str) -> String {
    match name.rsplit_once(':') {
        Some((repository, own)) if !tag.is_empty() && !own.contains('/') && !name.contains('@') => {
            with_tag(repository, tag)
        }
        _ => with_tag(name, tag),
    }
}

#[cfg(test)]
mod tests {
    use super::retagged;

    #[test]
    fn the_parameter_replaces_the_tag_in_the_name() {
        assert_eq!(retagged("r.example:5000/app", "2"), "r.example:5000/app:2");
        assert_eq!(retagged("r.example:5000/app:1", "2"), "r.example:5000/app:2");
        assert_eq!(retagged("app:1", ""), "app:1");
        assert_eq!(retagged("", "2"), "");
    }
}
