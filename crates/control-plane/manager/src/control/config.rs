//! Configs: create, read, update labels or data, remove.

use swarm_orchestrator::versions;
use swarm_proto::id::new_id;
use swarm_proto::v1::{
    Config, ConfigSpec, CreateConfigRequest, CreateConfigResponse, GetConfigRequest,
    GetConfigResponse, ListConfigsRequest, ListConfigsResponse, RemoveConfigRequest,
    RemoveConfigResponse, UpdateConfigRequest, UpdateConfigResponse,
};
use swarm_store::{Error, Object as _};
use tonic::Status;

use super::names::check_file_name;
use super::payload::check_payload;
use super::references::check_unused;
use super::replacement::{await_services, check_newest};
use super::selection::selection;
use super::{Control, at_version, invalid_argument, not_found};
use crate::failure::Failure;

/// SwarmKit's limit.
const DATA_BYTES_MAX: usize = 1000 * 1024;

pub(super) fn get(
    control: &Control,
    request: GetConfigRequest,
) -> Result<GetConfigResponse, Failure> {
    let id = required(&request.config_id)?;
    let tables = control.store.view();
    let stored = tables.get::<Config>(id).ok_or_else(|| not_found("config", id))?;
    Ok(GetConfigResponse { config: Some(Config::clone(stored)) })
}

pub(super) fn list(
    control: &Control,
    request: ListConfigsRequest,
) -> Result<ListConfigsResponse, Failure> {
    let filters = request.filters.unwrap_or_default();
    let selection = selection!(filters);
    let tables = control.store.view();
    let admitted = tables
        .iter::<Config>()
        .filter(|config| !versions::is_hidden(config.name()) && selection.admits_any(&***config));
    Ok(ListConfigsResponse { configs: admitted.map(|config| Config::clone(config)).collect() })
}

pub(super) async fn create(
    control: &Control,
    request: CreateConfigRequest,
) -> Result<CreateConfigResponse, Failure> {
    let spec = request.spec.ok_or_else(invalid_argument)?;
    check_spec(&spec)?;
    let id = new_id();
    let config = Config { id: id.clone(), spec: Some(spec), ..Config::default() };
    let name = config.name().to_owned();
    let created = control
        .store
        .update_for_client(|transaction| {
            transaction.create(config)?;
            Ok(transaction.get::<Config>(&id).map(|stored| Config::clone(stored)))
        })
        .await;
    match created {
        Err(Error::NameConflict { .. }) => {
            Err(Status::already_exists(format!("config {name} already exists")).into())
        }
        other => Ok(CreateConfigResponse { config: other? }),
    }
}

pub(super) async fn update(
    control: &Control,
    request: UpdateConfigRequest,
) -> Result<UpdateConfigResponse, Failure> {
    let id = super::required(&request.config_id)?;
    let version = request.config_version.ok_or_else(invalid_argument)?.index;
    let wanted = request.spec.clone().ok_or_else(invalid_argument)?;
    let (config, is_finished) = control
        .store
        .update_for_client(|transaction| {
            let stored = transaction.get::<Config>(id).ok_or_else(|| not_found("config", id))?;
            check_newest("config", &**stored)?;
            let mut config = at_version(&**stored, version);
            let spec = config.spec.get_or_insert_default();
            let (id, is_finished) = if has_new_data(spec, &wanted)? {
                check_spec(&wanted)?;
                let new = Config { id: new_id(), spec: Some(wanted), ..Config::default() };
                let is_finished = versions::replace(transaction, config, &new)?;
                (new.id, is_finished)
            } else {
                let labels = wanted.annotations.unwrap_or_default().labels;
                spec.annotations.get_or_insert_default().labels = labels;
                transaction.update(config)?;
                (id.to_owned(), true)
            };
            let stored = transaction.get::<Config>(&id);
            Ok::<_, Failure>((stored.map(|stored| Config::clone(stored)), is_finished))
        })
        .await?;
    if !is_finished {
        await_services(control).await;
    }
    Ok(UpdateConfigResponse { config })
}

pub(super) async fn remove(
    control: &Control,
    request: RemoveConfigRequest,
) -> Result<RemoveConfigResponse, Failure> {
    let id = required(&request.config_id)?;
    control
        .store
        .transact_for_client(|transaction| {
            let stored = transaction
                .get::<Config>(id)
                .ok_or_else(|| Status::not_found(format!("could not find config {id}")))?;
            check_unused(transaction, "config", stored.name(), |container| {
                container
                    .configs
                    .iter()
                    .any(|it| it.config_id == id || it.config_name == stored.name())
            })?;
            Ok::<_, Failure>(transaction.delete::<Config>(id)?)
        })
        .await?;
    Ok(RemoveConfigResponse {})
}

fn required(id: &str) -> Result<&str, Status> {
    super::required(id).map_err(|_| Status::invalid_argument("config ID must be provided"))
}

pub(super) fn check_spec(spec: &ConfigSpec) -> Result<(), Status> {
    check_file_name(spec.annotations.as_ref())?;
    check_payload("config", &spec.data, DATA_BYTES_MAX)
}

/// Whether an update needs a new version; otherwise it changes only the labels. Refuses another name.
fn has_new_data(spec: &ConfigSpec, wanted: &ConfigSpec) -> Result<bool, Status> {
    let name = |spec: &ConfigSpec| spec.annotations.as_ref().map(|it| it.name.clone());
    let has_new_data = !wanted.data.is_empty() && wanted.data != spec.data;
    if name(spec) != name(wanted) {
        return Err(Status::invalid_argument("only updates to Labels are allowed"));
    }
    Ok(has_new_data)
}
