//! Handlers for volumes.

use axum::extract::{Path, State};
use bollard_stubs::models::{Volume, VolumeCreateRequest, VolumePruneResponse};
use http::StatusCode;
use serde_json::{Value, json};
use swarm_docker_values::filter_keys;

use super::cluster;
use crate::convert::volume::volume_json;
use crate::error::{ApiError, Class};
use crate::http::body::JsonBody;
use crate::http::json::Json;
use crate::http::params::Params;
use crate::http::version::ApiVersion;
use crate::state::ApiState;
use crate::users::nesting;
use crate::wire;

/// A volume of either kind.
#[derive(serde::Serialize)]
#[serde(untagged)]
pub(super) enum AnyVolume {
    Local(Box<Volume>),
    Cluster(Box<wire::Volume>),
}

pub(super) async fn list(
    State(state): State<ApiState>,
    version: ApiVersion,
    params: Params,
) -> Result<Json<Value>, ApiError> {
    let filters = params.filters(&filter_keys::VOLUMES)?;
    let local = state.engine.list_volumes(filters.clone()).await?;
    let mut volumes: Vec<_> = local.into_iter().map(Box::new).map(AnyVolume::Local).collect();
    let mut warnings = None;
    if cluster::is_visible(&state, version) {
        match cluster::list(&state, &filters).await {
            Ok(listed) => volumes.extend(listed.into_iter().map(Box::new).map(AnyVolume::Cluster)),
            Err(error) => warnings = Some([error.message]),
        }
    }
    Ok(Json(json!({ "Volumes": volumes, "Warnings": warnings })))
}

pub(super) async fn create(
    State(state): State<ApiState>,
    version: ApiVersion,
    JsonBody(body): JsonBody<wire::VolumeCreate>,
) -> Result<(StatusCode, Json<AnyVolume>), ApiError> {
    if let Some((name, labels)) = body.name.as_ref().zip(body.labels.as_ref()) {
        nesting::check_object(&state, name, labels).await?;
    }
    let volume = if body.cluster_volume_spec.is_some() && version >= cluster::SINCE {
        AnyVolume::Cluster(cluster::create(&state, body).await?.into())
    } else {
        let wire::VolumeCreate { name, driver, driver_opts, labels, .. } = body;
        let request =
            VolumeCreateRequest { name, driver, driver_opts, labels, cluster_volume_spec: None };
        AnyVolume::Local(state.engine.create_volume(request).await?.into())
    };
    Ok((StatusCode::CREATED, Json(volume)))
}

pub(super) async fn inspect(
    State(state): State<ApiState>,
    Path(name): Path<String>,
    version: ApiVersion,
) -> Result<Json<Value>, ApiError> {
    match state.engine.inspect_volume(&name).await {
        Err(error) if error.class == Class::NotFound && cluster::is_visible(&state, version) => {
            let volume = cluster::find(&state, &name).await?.ok_or(error)?;
            Ok(Json(json!(volume_json(volume))))
        }
        local => Ok(Json(with_status(&state, local?).await)),
    }
}

/// Adds what a volume's plugin reports about it.
async fn with_status(state: &ApiState, volume: Volume) -> Value {
    let mut shown = json!(volume);
    if let Some(plugins) = state.plugins.as_ref().filter(|_| volume.driver != "local")
        && let Ok(status) = plugins.volume_status(&volume.name).await
        && !status.is_empty()
    {
        shown["Status"] = status.into();
    }
    shown
}

pub(super) async fn remove(
    State(state): State<ApiState>,
    Path(name): Path<String>,
    version: ApiVersion,
    params: Params,
) -> Result<StatusCode, ApiError> {
    let force = params.flag("force");
    if cluster::is_visible(&state, version)
        && state.engine.inspect_volume(&name).await.is_err_and(|it| it.class == Class::NotFound)
        && let Some(volume) = cluster::find(&state, &name).await?
    {
        cluster::remove(&state, volume.id, force).await?;
    } else {
        state.engine.remove_volume(&name, force).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn prune(
    State(state): State<ApiState>,
    params: Params,
) -> Result<Json<VolumePruneResponse>, ApiError> {
    state.engine.prune_volumes(params.filters(&filter_keys::VOLUME_PRUNE)?).await.map(Json)
}
