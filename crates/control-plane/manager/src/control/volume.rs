//! Cluster volumes: create, read, update, remove. The leader calls the plugin afterwards.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_proto::id::new_id;
use swarm_proto::v1::{
    CreateVolumeRequest, CreateVolumeResponse, GetVolumeRequest, GetVolumeResponse,
    ListVolumesRequest, ListVolumesResponse, RemoveVolumeRequest, RemoveVolumeResponse, Secret,
    UpdateVolumeRequest, UpdateVolumeResponse, Volume, VolumeSpec,
};
use swarm_store::{Error, Kind, Object as _, Store, Tables};
use swarm_task_rules::level::ManagerFeature;
use tonic::Status;

use super::selection::{contains, selection};
use super::{Control, at_version, not_found};
use crate::failure::Failure;
use crate::level;

/// CSI's limit for the name of a volume.
const NAME_BYTES_MAX: usize = 128;
/// How long a removal waits for the plugin. A refusal takes a request or two to the provider, and a deletion may take long.
const REFUSAL_WAIT_MAX: Duration = Duration::from_secs(5);

pub(super) fn get(
    control: &Control,
    request: GetVolumeRequest,
) -> Result<GetVolumeResponse, Failure> {
    Ok(GetVolumeResponse { volume: Some(stored(&control.store.view(), &request.volume_id)?) })
}

pub(super) fn list(control: &Control, request: ListVolumesRequest) -> ListVolumesResponse {
    let filters = request.filters.unwrap_or_default();
    let selection = selection!(filters);
    let is_wanted = |volume: &&Volume| {
        let spec = volume.spec.as_ref();
        let driver = spec.and_then(|spec| spec.driver.as_ref());
        selection.admits(*volume)
            && contains(&filters.groups, spec.map_or("", |spec| &spec.group))
            && contains(&filters.drivers, driver.map_or("", |driver| &driver.name))
    };
    let tables = control.store.view();
    let volumes = tables.iter::<Volume>().map(|volume| &**volume).filter(is_wanted);
    ListVolumesResponse { volumes: volumes.cloned().collect() }
}

pub(super) async fn create(
    control: &Control,
    request: CreateVolumeRequest,
) -> Result<CreateVolumeResponse, Failure> {
    let mut spec = request.spec.ok_or_else(|| Status::invalid_argument("spec must not be nil"))?;
    check_spec(&spec).map_err(Status::invalid_argument)?;
    let id = new_id();
    let created = control.store.update_for_client(|transaction| {
        level::check_feature(
            transaction,
            ManagerFeature::ClusterVolumes,
            "create a cluster volume",
        )?;
        resolve_secrets(transaction, &mut spec)?;
        match transaction.create(Volume { id: id.clone(), spec: Some(spec), ..Volume::default() }) {
            Err(Error::NameConflict { name, .. }) => {
                return Err(Status::already_exists(format!("volume {name} already exists")).into());
            }
            other => other?,
        }
        Ok::<_, Failure>(stored(transaction, &id)?)
    });
    Ok(CreateVolumeResponse { volume: Some(created.await?) })
}

pub(super) async fn update(
    control: &Control,
    request: UpdateVolumeRequest,
) -> Result<UpdateVolumeResponse, Failure> {
    let missing = |field: &str| Status::invalid_argument(format!("{field} must not be empty"));
    let id = super::required(&request.volume_id).map_err(|_| missing("VolumeID"))?;
    let wanted = request.spec.ok_or_else(|| missing("Spec"))?;
    let version = request.volume_version.ok_or_else(|| missing("VolumeVersion"))?.index;
    let updated = control.store.update_for_client(|transaction| {
        let volume = at_version(&stored(transaction, id)?, version);
        if let Some(field) = volume.spec.as_ref().and_then(|spec| fixed_difference(spec, &wanted)) {
            return Err(Status::invalid_argument(format!("{field} cannot be updated")).into());
        }
        transaction.update(Volume { spec: Some(wanted), ..volume })?;
        Ok::<_, Failure>(stored(transaction, id)?)
    });
    Ok(UpdateVolumeResponse { volume: Some(updated.await?) })
}

/// Marks a volume for deletion by its plugin. With `force` the swarm only forgets it.
pub(super) async fn remove(
    control: &Control,
    request: RemoveVolumeRequest,
) -> Result<RemoveVolumeResponse, Failure> {
    let removed = control.store.transact_for_client(|transaction| {
        let volume = stored(transaction, &request.volume_id)?;
        if request.force {
            return Ok(transaction.delete::<Volume>(&volume.id)?);
        }
        if !volume.publish_status.is_empty() && !volume.pending_delete {
            return Err(Status::failed_precondition("volume is still in use").into());
        }
        // The error of a removal that is under way still holds.
        let error = if volume.pending_delete { volume.error.clone() } else { String::new() };
        Ok::<_, Failure>(transaction.update(Volume { pending_delete: true, error, ..volume })?)
    });
    removed.await?;
    let refusal = refusal_to_delete(&control.store, &request.volume_id);
    match tokio::time::timeout(REFUSAL_WAIT_MAX, refusal).await {
        Ok(Some(why)) => Err(Status::failed_precondition(why).into()),
        Ok(None) | Err(_) => Ok(RemoveVolumeResponse {}),
    }
}

/// Waits for the first attempt to delete a volume. Returns the reason if the leader has given the removal up.
async fn refusal_to_delete(store: &Store, id: &str) -> Option<String> {
    let (mut tables, mut watch) = store.view_and_watch(&[Kind::Volume]);
    loop {
        let volume = tables.get::<Volume>(id).filter(|it| it.volume_info.is_some())?;
        if !volume.error.is_empty() {
            return (!volume.pending_delete).then(|| volume.error.clone());
        }
        watch.next().await;
        tables = store.view();
    }
}

/// Refuses to remove a secret that a volume needs, also for its own deletion.
pub(super) fn check_secret_unused(tables: &Tables, secret: &Secret) -> Result<(), Status> {
    let mut volumes = tables.iter::<Volume>();
    let user = volumes.find(|volume| {
        volume.spec.iter().flat_map(|spec| &spec.secrets).any(|it| it.secret == secret.id)
    });
    user.map_or(Ok(()), |volume| {
        let secret = secret.name();
        let volume = volume.name();
        Err(Status::invalid_argument(format!("secret '{secret}' is in use by the volume {volume}")))
    })
}

fn stored(tables: &Tables, id: &str) -> Result<Volume, Status> {
    tables
        .get::<Volume>(id)
        .map(|volume| Volume::clone(volume))
        .ok_or_else(|| not_found("volume", id))
}

fn check_spec(spec: &VolumeSpec) -> Result<(), &'static str> {
    let driver = spec.driver.as_ref().map_or("", |driver| &driver.name);
    let name = spec.annotations.as_ref().map_or("", |annotations| &annotations.name);
    let (required, limit) =
        spec.capacity_range.map_or((0, 0), |it| (it.required_bytes, it.limit_bytes));
    let access_type = spec.access_mode.as_ref().and_then(|mode| mode.access_type.as_ref());
    let keys: BTreeSet<&str> = spec.secrets.iter().map(|secret| secret.key.as_str()).collect();
    let faults = [
        (driver.is_empty(), "driver must be specified"),
        (driver == "local", "driver of a cluster volume must be a CSI plugin, not local"),
        (name.is_empty(), "meta: name must be provided"),
        (name.len() > NAME_BYTES_MAX, "name must be 128 bytes or fewer"),
        (
            name.contains(|c: char| c == '/' || c.is_control()),
            "name must not contain a slash or control characters",
        ),
        (name.starts_with("group:"), "name must not begin with group:"),
        (spec.access_mode.is_none(), "AccessMode must not be nil"),
        (access_type.is_none(), "Volume AccessMode must specify either Mount or Block access type"),
        (required < 0 || limit < 0, "CapacityRange must not be negative"),
        (limit != 0 && limit < required, "LimitBytes must not be less than RequiredBytes"),
        (
            keys.contains("") || keys.len() < spec.secrets.len(),
            "each secret must have a key of its own",
        ),
    ];
    faults.into_iter().find(|(is_faulty, _)| *is_faulty).map_or(Ok(()), |(_, why)| Err(why))
}

/// Replaces the names of secrets by their IDs.
fn resolve_secrets(tables: &Tables, spec: &mut VolumeSpec) -> Result<(), Status> {
    let mut missing = Vec::new();
    for reference in &mut spec.secrets {
        let wanted = &reference.secret;
        let Some(secret) = tables.get::<Secret>(wanted).or_else(|| tables.by_name(wanted)) else {
            missing.push(wanted.clone());
            continue;
        };
        if secret.spec.as_ref().is_some_and(|spec| str::from_utf8(&spec.data).is_err()) {
            let message = format!("secret {wanted} is not UTF-8 text, which CSI requires");
            return Err(Status::invalid_argument(message));
        }
        reference.secret.clone_from(&secret.id);
    }
    if missing.is_empty() {
        return Ok(());
    }
    let plural = if missing.len() == 1 { "" } else { "s" };
    Err(Status::invalid_argument(format!("secret{plural} not found: {}", missing.join(", "))))
}

/// The first field that differs although only the labels and the availability may.
fn fixed_difference(old: &VolumeSpec, new: &VolumeSpec) -> Option<&'static str> {
    let name = |spec: &VolumeSpec| spec.annotations.as_ref().map(|it| it.name.clone());
    let fields = [
        ("Name", name(old) != name(new)),
        ("Group", old.group != new.group),
        (
            "AccessibilityRequirements",
            old.accessibility_requirements != new.accessibility_requirements,
        ),
        ("Driver", old.driver != new.driver),
        ("AccessMode", old.access_mode != new.access_mode),
        ("Secrets", old.secrets != new.secrets),
        ("CapacityRange", old.capacity_range != new.capacity_range),
    ];
    fields.into_iter().find(|(_, differs)| *differs).map(|(field, _)| field)
}
