//! Handlers for images.

use axum::body::Body;
use axum::extract::{Extension, Path, State};
use axum::response::{IntoResponse, Response};
use bollard_stubs::models::{ImageDeleteResponseItem, ImagePruneResponse, ImageSummary};
use futures::{StreamExt, future, stream};
use http::{HeaderMap, StatusCode};
use swarm_docker_values::filter_keys;

use super::{platform, shape, transfer};
use crate::access::ImageNames;
use crate::engine_backend::{ImportImage, ListImages};
use crate::error::ApiError;
use crate::http::json::Json;
use crate::http::params::Params;
use crate::http::registry_auth;
use crate::http::shape::Shaped;
use crate::http::stream::json_lines;
use crate::http::upload::reader;
use crate::http::version::ApiVersion;
use crate::local_image;
use crate::state::ApiState;

/// Clients of older API versions may send a platform to `inspect`, which is ignored.
const PLATFORM_VERSION: ApiVersion = ApiVersion(1, 49);

pub(super) async fn list(
    State(state): State<ApiState>,
    params: Params,
    version: ApiVersion,
) -> Result<Json<Vec<shape::WithSize<ImageSummary>>>, ApiError> {
    let mut filters = params.filters(&filter_keys::IMAGES)?;
    if let Some(pattern) = params.optional("filter").filter(|_| version < ApiVersion(1, 41)) {
        filters.add("reference", pattern);
    }
    let options = ListImages {
        all: params.flag("all"),
        digests: params.flag("digests"),
        shared_size: params.flag("shared-size") && version >= ApiVersion(1, 42),
        containers: version >= ApiVersion(1, 51),
        filters,
    };
    let images = state.engine.list_images(options).await?;
    Ok(Json(images.into_iter().map(|image| shape::listed(version, image)).collect()))
}

pub(super) async fn load(
    State(state): State<ApiState>,
    params: Params,
    names: Option<Extension<ImageNames>>,
    body: Body,
) -> Result<Response, ApiError> {
    let check_names = names.map(|Extension(names)| names.into_check());
    let quiet = params.flag_or("quiet", true);
    let messages =
        state.engine.load_images(reader(body), platform::of(&params)?, check_names).await?;
    if !quiet {
        return Ok(json_lines(messages));
    }
    // Only the results are reported. Clients take the status line for the end, so it waits for them.
    let results = messages.filter(|message| future::ready(message.get("progressDetail").is_none()));
    Ok(json_lines(stream::iter(results.collect::<Vec<_>>().await)))
}

/// `docker pull` or `docker import`, depending on which parameter is present.
pub(super) async fn create(
    State(state): State<ApiState>,
    params: Params,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let platform = params.optional("platform");
    if let Some(image) = params.optional("fromImage") {
        let auth = registry_auth::encoded(&headers);
        let reference = with_tag(&image, params.get("tag"));
        return state.engine.pull_image(&reference, platform, &auth).await.map(json_lines);
    }
    match params.get("fromSrc") {
        "" => Err(ApiError::invalid("either fromImage or fromSrc is required")),
        source => {
            let scheme = if source.contains("://") { "" } else { "http://" };
            let options = ImportImage {
                url: (source != "-").then(|| format!("{scheme}{source}")),
                reference: with_tag(params.get("repo"), params.get("tag")),
                message: params.get("message").to_owned(),
                changes: params.all("changes"),
                platform,
            };
            state.engine.import_image(reader(body), options).await.map(json_lines)
        }
    }
}

pub(super) fn with_tag(name: &str, tag: &str) -> String {
    match tag {
        _ if name.is_empty() => String::new(),
        "" => name.to_owned(),
        tag if tag.contains(':') => format!("{name}@{tag}"),
        tag => format!("{name}:{tag}"),
    }
}

pub(super) async fn read_named(
    State(state): State<ApiState>,
    Path(rest): Path<String>,
    params: Params,
    version: ApiVersion,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    match rest.rsplit_once('/') {
        Some((name, "json")) if params.flag("swarmBuild") => {
            Ok(Json(local_image::inspect_build(&state, name).await?).into_response())
        }
        Some((name, "json")) => {
            let platform = params.optional("platform").filter(|_| version >= PLATFORM_VERSION);
            let platform = platform.as_deref().map(platform::decode).transpose()?;
            let found = state.engine.inspect_image(name, platform).await?;
            // In the history, the step before the newest has the parent's ID.
            let steps = state.engine.image_history(found.id.as_deref().unwrap_or(name)).await;
            let parent = steps.into_iter().flatten().nth(1).map(|step| step.id);
            let mut found = shape::inspected(version, found);
            found.parent = parent.filter(|id| id != "<missing>");
            Ok(Json(Shaped::new(shape::image_for(&headers, version), &found)?).into_response())
        }
        Some((name, "history")) => {
            Ok(Json(state.engine.image_history(name).await?).into_response())
        }
        Some((name, "get")) => transfer::save(&state, vec![name.to_owned()], &params).await,
        _ => Err(ApiError::not_found("page not found")),
    }
}

pub(super) async fn write_named(
    State(state): State<ApiState>,
    Path(rest): Path<String>,
    params: Params,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    match rest.rsplit_once('/') {
        Some((name, "tag")) => {
            if params.get("repo").is_empty() {
                return Err(ApiError::invalid("repository name must have at least one component"));
            }
            let reference = with_tag(params.get("repo"), params.get("tag"));
            state.engine.tag_image(name, &reference).await?;
            Ok(StatusCode::CREATED.into_response())
        }
        Some((name, "push")) => transfer::push(&state, name, &params, &headers).await,
        _ => Err(ApiError::not_found("page not found")),
    }
}

pub(super) async fn remove(
    State(state): State<ApiState>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Json<Vec<ImageDeleteResponseItem>>, ApiError> {
    let prune = !params.flag("noprune");
    state.engine.remove_image(&name, params.flag("force"), prune).await.map(Json)
}

pub(super) async fn prune(
    State(state): State<ApiState>,
    params: Params,
) -> Result<Json<ImagePruneResponse>, ApiError> {
    state.engine.prune_images(params.filters(&filter_keys::IMAGE_PRUNE)?).await.map(Json)
}

#[cfg(test)]
mod tests {
    use super::with_tag;

    #[test]
    fn adds_tags_and_digests() {
        assert_eq!(with_tag("alpine", "3"), "alpine:3");
        assert_eq!(with_tag("alpine", ""), "alpine");
        assert_eq!(with_tag("alpine", "sha256:ab"), "alpine@sha256:ab");
        assert_eq!(with_tag("", "3"), "");
    }
}
