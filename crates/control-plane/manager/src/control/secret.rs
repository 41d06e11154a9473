//! Secrets: create, read, update labels or data, remove. Their data is only sent to the nodes that need it, never to clients.

use swarm_orchestrator::versions;
use swarm_proto::id::new_id;
use swarm_proto::v1::{
    CreateSecretRequest, CreateSecretResponse, GetSecretRequest, GetSecretResponse,
    ListSecretsRequest, ListSecretsResponse, RemoveSecretRequest, RemoveSecretResponse, Secret,
    SecretSpec, UpdateSecretRequest, UpdateSecretResponse,
};
use swarm_sites::admission;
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
const DATA_BYTES_MAX: usize = 500 * 1024;

pub(super) fn get(
    control: &Control,
    request: GetSecretRequest,
) -> Result<GetSecretResponse, Failure> {
    let id = required(&request.secret_id)?;
    let tables = control.store.view();
    let stored = tables.get::<Secret>(id).ok_or_else(|| not_found("secret", id))?;
    Ok(GetSecretResponse { secret: Some(without_data(stored)) })
}

pub(super) fn list(
    control: &Control,
    request: ListSecretsRequest,
) -> Result<ListSecretsResponse, Failure> {
    let filters = request.filters.unwrap_or_default();
    let selection = selection!(filters);
    let tables = control.store.view();
    let admitted = tables
        .iter::<Secret>()
        .filter(|secret| !secret.internal && selection.admits_any(&***secret));
    Ok(ListSecretsResponse { secrets: admitted.map(|secret| without_data(secret)).collect() })
}

pub(super) async fn create(
    control: &Control,
    request: CreateSecretRequest,
) -> Result<CreateSecretResponse, Failure> {
    let spec = request.spec.ok_or_else(invalid_argument)?;
    check_spec(&spec)?;
    let id = new_id();
    let secret = Secret { id: id.clone(), spec: Some(spec), ..Secret::default() };
    let name = secret.name().to_owned();
    let created = control
        .store
        .update_for_client(|transaction| {
            transaction.create(secret)?;
            Ok(transaction.get::<Secret>(&id).map(|stored| without_data(stored)))
        })
        .await;
    match created {
        Err(Error::NameConflict { .. }) => {
            Err(Status::already_exists(format!("secret {name} already exists")).into())
        }
        other => Ok(CreateSecretResponse { secret: other? }),
    }
}

pub(super) async fn update(
    control: &Control,
    request: UpdateSecretRequest,
) -> Result<UpdateSecretResponse, Failure> {
    let id = super::required(&request.secret_id)?;
    let version = request.secret_version.ok_or_else(invalid_argument)?.index;
    let wanted = request.spec.clone().ok_or_else(invalid_argument)?;
    let (secret, is_finished) = control
        .store
        .update_for_client(|transaction| {
            let stored = transaction.get::<Secret>(id).ok_or_else(|| not_found("secret", id))?;
            check_newest("secret", &**stored)?;
            let mut secret = at_version(&**stored, version);
            let spec = secret.spec.get_or_insert_default();
            let (id, is_finished) = if has_new_data(spec, &wanted)? {
                check_spec(&wanted)?;
                let new = Secret { id: new_id(), spec: Some(wanted), ..Secret::default() };
                let is_finished = versions::replace(transaction, secret, &new)?;
                admission::check_secret(transaction, new.name(), transaction.now())?;
                (new.id, is_finished)
            } else {
                let labels = wanted.annotations.unwrap_or_default().labels;
                spec.annotations.get_or_insert_default().labels = labels;
                transaction.update(secret)?;
                (id.to_owned(), true)
            };
            let stored = transaction.get::<Secret>(&id);
            Ok::<_, Failure>((stored.map(|stored| without_data(stored)), is_finished))
        })
        .await?;
    if !is_finished {
        await_services(control).await;
    }
    Ok(UpdateSecretResponse { secret })
}

pub(super) async fn remove(
    control: &Control,
    request: RemoveSecretRequest,
) -> Result<RemoveSecretResponse, Failure> {
    let id = required(&request.secret_id)?;
    control
        .store
        .transact_for_client(|transaction| {
            let stored = transaction
                .get::<Secret>(id)
                .ok_or_else(|| Status::not_found(format!("could not find secret {id}")))?;
            super::volume::check_secret_unused(transaction, stored)?;
            check_unused(transaction, "secret", stored.name(), |container| {
                container
                    .secrets
                    .iter()
                    .any(|it| it.secret_id == id || it.secret_name == stored.name())
            })?;
            let name = stored.name().to_owned();
            transaction.delete::<Secret>(id)?;
            Ok::<_, Failure>(admission::check_secret(transaction, &name, transaction.now())?)
        })
        .await?;
    Ok(RemoveSecretResponse {})
}

fn required(id: &str) -> Result<&str, Status> {
    super::required(id).map_err(|_| Status::invalid_argument("secret ID must be provided"))
}

pub(super) fn check_spec(spec: &SecretSpec) -> Result<(), Status> {
    check_file_name(spec.annotations.as_ref())?;
    if let Some(driver) = &spec.driver {
        if driver.name.is_empty() {
            return Err(Status::invalid_argument("secret driver must have a name"));
        }
        return Err(Status::unimplemented("secret drivers are not supported"));
    }
    check_payload("secret", &spec.data, DATA_BYTES_MAX)
}

/// Whether an update needs a new version; otherwise it changes only the labels. Refuses another name and data for a secret that a driver provides.
fn has_new_data(spec: &SecretSpec, wanted: &SecretSpec) -> Result<bool, Status> {
    let name = |spec: &SecretSpec| spec.annotations.as_ref().map(|it| it.name.clone());
    let has_new_data = !wanted.data.is_empty() && wanted.data != spec.data;
    if name(spec) != name(wanted) || (has_new_data && spec.driver.is_some()) {
        return Err(Status::invalid_argument("only updates to Labels are allowed"));
    }
    Ok(has_new_data)
}

/// The secret without its data, as clients may see it.
fn without_data(secret: &Secret) -> Secret {
    let mut secret = secret.clone();
    if let Some(spec) = secret.spec.as_mut() {
        spec.data.clear();
    }
    secret
}
