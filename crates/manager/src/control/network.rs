//! Networks of the swarm. With the driver `bridge`, each node has a bridge of its own, so nothing is allocated for them.
//! Overlay networks are not supported yet.

use swarm_proto::id::new_id;
use swarm_proto::v1::{
    CreateNetworkRequest, CreateNetworkResponse, Driver, GetNetworkRequest, GetNetworkResponse,
    IpamOptions, ListNetworksRequest, ListNetworksResponse, Network, RemoveNetworkRequest,
    RemoveNetworkResponse, Service, Task, TaskState,
};
use swarm_store::{Error, Object as _, Tables};
use tonic::Status;

use super::names::check_dns_name;
use super::selection::selection;
use super::{Control, invalid_argument, not_found, required};
use crate::bootstrap::PREDEFINED_LABEL;
use crate::failure::Failure;

pub(super) fn get(
    control: &Control,
    request: GetNetworkRequest,
) -> Result<GetNetworkResponse, Failure> {
    let id = required(&request.network_id)?;
    let tables = control.store.view();
    let network = tables.get::<Network>(id).ok_or_else(|| not_found("network", id))?;
    Ok(GetNetworkResponse { network: Some(Network::clone(network)) })
}

pub(super) fn list(
    control: &Control,
    request: ListNetworksRequest,
) -> Result<ListNetworksResponse, Failure> {
    let filters = request.filters.unwrap_or_default();
    let selection = selection!(filters);
    let tables = control.store.view();
    let admitted = tables.iter::<Network>().filter(|network| selection.admits(&***network));
    Ok(ListNetworksResponse { networks: admitted.map(|network| Network::clone(network)).collect() })
}

pub(super) async fn create(
    control: &Control,
    request: CreateNetworkRequest,
) -> Result<CreateNetworkResponse, Failure> {
    let spec = request.spec.ok_or_else(invalid_argument)?;
    check_dns_name(spec.annotations.as_ref())?;
    if spec.ingress || spec.driver_config.as_ref().is_none_or(|driver| driver.name != "bridge") {
        return Err(unsupported());
    }
    if spec.attachable {
        return Err(Status::unimplemented(
            "attachable networks of the swarm are not supported yet",
        )
        .into());
    }
    let id = new_id();
    let mut ipam: IpamOptions = spec.ipam.clone().unwrap_or_default();
    // Stock engines expect a driver here.
    ipam.driver.get_or_insert_with(Driver::default);
    let network = Network {
        id: id.clone(),
        driver_state: spec.driver_config.clone(),
        ipam: Some(ipam),
        spec: Some(spec),
        ..Network::default()
    };
    if is_predefined(&network) {
        return Err(
            Status::permission_denied(format!("the label {PREDEFINED_LABEL} is reserved")).into()
        );
    }
    let name = network.name().to_owned();
    let created = control.store.update_for_client(|transaction| {
        transaction.create(network)?;
        Ok(transaction.get::<Network>(&id).map(|stored| Network::clone(stored)))
    });
    match created.await {
        Err(Error::NameConflict { .. }) => {
            Err(Status::already_exists(format!("network with name {name} already exists")).into())
        }
        other => Ok(CreateNetworkResponse { network: other? }),
    }
}

pub(super) async fn remove(
    control: &Control,
    request: RemoveNetworkRequest,
) -> Result<RemoveNetworkResponse, Failure> {
    let id = required(&request.network_id)?;
    let removed = control.store.update(|transaction| {
        check_removable(transaction.tables(), id)?;
        Ok::<_, Failure>(transaction.delete::<Network>(id)?)
    });
    removed.await?;
    Ok(RemoveNetworkResponse {})
}

fn check_removable(tables: &Tables, id: &str) -> Result<(), Failure> {
    let network = tables.get::<Network>(id).ok_or_else(|| not_found("network", id))?;
    let refuse =
        |why: String| Err(Status::failed_precondition(format!("network {id} {why}")).into());
    if is_predefined(network) {
        return refuse(format!(
            "({}) is a swarm predefined network and cannot be removed",
            network.name()
        ));
    }
    if network.driver_state.as_ref().is_none_or(|driver| driver.name != "bridge") {
        return Err(unsupported());
    }
    for service in tables.iter::<Service>() {
        let task = service.spec.iter().flat_map(|spec| &spec.task);
        if task.flat_map(|task| &task.networks).any(|attached| attached.target == id) {
            return refuse(format!("is in use by service {}", service.id));
        }
    }
    let running = i32::from(TaskState::Running);
    for task in tables.iter::<Task>().filter(|task| task.desired_state <= running) {
        let has_ended = task.status.as_ref().is_some_and(|status| status.state > running);
        // The tasks of a removed service are about to stop.
        let is_wanted =
            task.service_id.is_empty() || tables.get::<Service>(&task.service_id).is_some();
        if is_wanted
            && !has_ended
            && task
                .spec
                .iter()
                .flat_map(|spec| &spec.networks)
                .any(|attached| attached.target == id)
        {
            return refuse(format!("is in use by task {}", task.id));
        }
    }
    Ok(())
}

fn is_predefined(network: &Network) -> bool {
    let annotations = network.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
    annotations.is_some_and(|annotations| annotations.labels.contains_key(PREDEFINED_LABEL))
}

fn unsupported() -> Failure {
    Status::unimplemented("networks of the swarm (overlay, ingress) are not supported yet").into()
}
