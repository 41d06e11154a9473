//! Cluster volumes. Managers serve them beside their own volumes; where both have a name, the local volume has it.
//!
//! Mirrors moby's `daemon/cluster/volumes.go`, but applies the filters of a list.

use axum::extract::{Path, State};
use swarm_docker_values::expressions::Expressions;
use swarm_docker_values::filter::boolean;
use swarm_proto::v1;

use crate::control::{self, expected};
use crate::convert::volume::{availability, volume_json, volume_spec};
use crate::error::{ApiError, Class};
use crate::http::body::JsonBody;
use crate::http::params::Params;
use crate::http::version::ApiVersion;
use crate::state::ApiState;
use crate::{Filters, wire};

/// Older clients see no cluster volumes.
pub(super) const SINCE: ApiVersion = ApiVersion(1, 42);

/// Whether this client sees cluster volumes on this node.
pub(super) fn is_visible(state: &ApiState, version: ApiVersion) -> bool {
    version >= SINCE && state.cluster.status().control_available
}

/// The volumes that pass the filters. Pruning leaves cluster volumes alone, so none is dangling.
pub(super) async fn list(
    state: &ApiState,
    filters: &Filters,
) -> Result<Vec<wire::Volume>, ApiError> {
    if matches!(boolean(filters, "dangling"), Ok(Some(true))) {
        return Ok(Vec::new());
    }
    let volumes = match state.control()?.list_volumes(v1::ListVolumesRequest::default()).await {
        // The leader is too old to have any.
        Err(error) if error.class == Class::NotImplemented => Vec::new(),
        listed => listed?.volumes,
    };
    let names = Expressions::new(filters.get("name"));
    let is_wanted = |volume: &wire::Volume| {
        names.admit(&volume.name)
            && filters.allows("driver", &volume.driver)
            && filters.allows_label_map(Some(&volume.labels))
    };
    Ok(volumes.into_iter().map(volume_json).filter(is_wanted).collect())
}

/// The volume with this ID, name or prefix of an ID.
pub(super) async fn find(state: &ApiState, name: &str) -> Result<Option<v1::Volume>, ApiError> {
    match state.control()?.find_volume(name).await {
        Err(error) if matches!(error.class, Class::NotFound | Class::NotImplemented) => Ok(None),
        found => found.map(Some),
    }
}

pub(super) async fn create(
    state: &ApiState,
    body: wire::VolumeCreate,
) -> Result<wire::Volume, ApiError> {
    let request = v1::CreateVolumeRequest { spec: Some(volume_spec(body)?) };
    Ok(volume_json(expected(state.control()?.create_volume(request).await?.volume, "volume")?))
}

/// Changes the availability, and ignores the rest of the specification.
pub(super) async fn update(
    State(state): State<ApiState>,
    Path(name): Path<String>,
    params: Params,
    JsonBody(body): JsonBody<wire::VolumeUpdate>,
) -> Result<(), ApiError> {
    if !state.cluster.status().control_available {
        let message = "volume update only valid for cluster volumes, but swarm is unavailable";
        return Err(ApiError::unavailable(message));
    }
    let volume_version = control::version(params.version("swarm object")?);
    let availability = availability(&body.spec.availability)?;
    let control = state.control()?;
    let v1::Volume { id: volume_id, mut spec, .. } = control.find_volume(&name).await?;
    if let (Some(spec), Some(availability)) = (&mut spec, availability) {
        spec.set_availability(availability);
    }
    control
        .update_volume(v1::UpdateVolumeRequest { volume_id, volume_version, spec })
        .await
        .map(drop)
}

pub(super) async fn remove(
    state: &ApiState,
    volume_id: String,
    force: bool,
) -> Result<(), ApiError> {
    state.control()?.remove_volume(v1::RemoveVolumeRequest { volume_id, force }).await.map(drop)
}
