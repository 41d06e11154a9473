//! Networks of the swarm. An overlay network is allocated in the transaction that creates it, so that a request that
//! cannot be met is refused. With the driver `bridge`, each node has a bridge of its own, and nothing is allocated.

use swarm_allocator::network::{NetworkError, allocate};
use swarm_allocator::requested_networks;
use swarm_orchestrator::revise::specs_in_use;
use swarm_proto::id::new_id;
use swarm_proto::network::OVERLAY;
use swarm_proto::v1::{
    CreateNetworkRequest, CreateNetworkResponse, Driver, GetNetworkRequest, GetNetworkResponse,
    IpamOptions, ListNetworksRequest, ListNetworksResponse, Network, NetworkAttachmentConfig,
    NetworkSpec, Node, RemoveNetworkRequest, RemoveNetworkResponse, Service, Task, TaskState,
};
use swarm_store::{Object as _, Tables, Transaction};
use tonic::Status;

use super::names::check_dns_name;
use super::selection::selection;
use super::{Control, invalid_argument, not_found, required};
use crate::attachments::container_of;
use crate::bootstrap::PREDEFINED_LABEL;
use crate::failure::Failure;
use crate::overlays;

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
    let created = control.store.update_for_client(|transaction| {
        let id = insert(transaction, spec)?;
        Ok::<_, Failure>(transaction.get::<Network>(&id).map(|it| Network::clone(it)))
    });
    Ok(CreateNetworkResponse { network: created.await? })
}

/// Creates a network, and returns its ID.
pub(super) fn insert(
    transaction: &mut Transaction<'_>,
    spec: NetworkSpec,
) -> Result<String, Failure> {
    check_dns_name(spec.annotations.as_ref())?;
    check_kind(&spec)?;
    let network = Network { id: new_id(), spec: Some(spec), ..Network::default() };
    if is_predefined(&network) {
        return Err(
            Status::permission_denied(format!("the label {PREDEFINED_LABEL} is reserved")).into()
        );
    }
    check_unique(transaction, &network)?;
    transaction.create(if network.is_overlay() {
        overlay(transaction, &network)?
    } else {
        of_each_node(&network)
    })?;
    Ok(network.id)
}

pub(super) async fn remove(
    control: &Control,
    request: RemoveNetworkRequest,
) -> Result<RemoveNetworkResponse, Failure> {
    let id = required(&request.network_id)?;
    let removed = control.store.transact_for_client(|transaction| {
        check_removable(transaction.tables(), id)?;
        Ok::<_, Failure>(transaction.delete::<Network>(id)?)
    });
    removed.await?;
    Ok(RemoveNetworkResponse {})
}

/// Refuses drivers that do not exist, and options that the driver does not have.
fn check_kind(spec: &NetworkSpec) -> Result<(), Status> {
    if spec.ingress && spec.attachable {
        return Err(Status::invalid_argument("ingress network cannot be attachable"));
    }
    let unsupported = match spec.driver_config.as_ref().map_or("", |driver| &driver.name) {
        "" | OVERLAY => return Ok(()),
        _ if spec.ingress => {
            "only overlay driver is currently supported for ingress network".into()
        }
        "bridge" if spec.attachable => "a bridge network of the swarm cannot be attachable".into(),
        "bridge" | "macvlan" | "ipvlan" => return Ok(()),
        driver => format!("the network driver {driver:?} is not supported in a swarm"),
    };
    Err(Status::unimplemented(unsupported))
}

fn check_unique(tables: &Tables, network: &Network) -> Result<(), Status> {
    let name = network.name();
    if tables.by_name::<Network>(name).is_some() {
        return Err(Status::already_exists(format!("network with name {name} already exists")));
    }
    match tables.iter::<Network>().find(|other| network.is_ingress() && other.is_ingress()) {
        Some(other) => Err(Status::already_exists(format!(
            "ingress network ({}) is already present",
            other.id
        ))),
        None => Ok(()),
    }
}

fn overlay(tables: &Tables, network: &Network) -> Result<Network, Status> {
    overlays::check_shareable(tables, network, "create an overlay network")?;
    allocate(tables, network).map_err(|error| match error {
        NetworkError::Overlap { .. } => Status::permission_denied(error.to_string()),
        NetworkError::VniTaken { .. }
        | NetworkError::VniDraining { .. }
        | NetworkError::PoolsExhausted { .. } => Status::failed_precondition(error.to_string()),
        _ => Status::invalid_argument(error.to_string()),
    })
}

/// A network that each node creates for itself.
fn of_each_node(network: &Network) -> Network {
    let spec = network.spec.clone().unwrap_or_default();
    let mut ipam: IpamOptions = spec.ipam.unwrap_or_default();
    // Stock engines expect a driver here.
    ipam.driver.get_or_insert_with(Driver::default);
    Network { driver_state: spec.driver_config, ipam: Some(ipam), ..network.clone() }
}

fn check_removable(tables: &Tables, id: &str) -> Result<(), Status> {
    let network = tables.get::<Network>(id).ok_or_else(|| not_found("network", id))?;
    let refuse = |why: String| Err(Status::failed_precondition(format!("network {id} {why}")));
    if is_predefined(network) {
        return refuse(format!(
            "({}) is a swarm predefined network and cannot be removed",
            network.name()
        ));
    }
    if network.is_ingress()
        && let Some(service) = overlays::publisher(tables)
    {
        return Err(Status::failed_precondition(format!(
            "ingress network cannot be removed because service {} depends on it",
            service.id
        )));
    }
    let is_among = |configs: &[NetworkAttachmentConfig]| {
        configs.iter().any(|config| config.target == id || config.target == network.name())
    };
    for service in tables.iter::<Service>() {
        if specs_in_use(tables, service).any(|spec| is_among(requested_networks(spec))) {
            return refuse(format!("is in use by service {}", service.id));
        }
    }
    let uses = |task: &Task| {
        task.spec.as_ref().is_some_and(|spec| is_among(&spec.networks))
            || task.networks.iter().flat_map(|it| &it.network).any(|other| other.id == id)
    };
    match tables.iter::<Task>().find(|task| uses(task) && is_wanted(tables, task)) {
        Some(task) => refuse(format!("is in use by task {}{}", task.id, attached(tables, task))),
        None => Ok(()),
    }
}

/// Whether a task should go on running. The tasks of a removed service are about to stop.
fn is_wanted(tables: &Tables, task: &Task) -> bool {
    task.desired_state() <= TaskState::Complete
        && !task.has_ended()
        && (task.service_id.is_empty() || tables.get::<Service>(&task.service_id).is_some())
}

/// Names the container of an attachment, because lists of tasks do not show it.
fn attached(tables: &Tables, task: &Task) -> String {
    let node = tables.get::<Node>(&task.node_id).map_or("", |node| overlays::hostname(node));
    container_of(task).map_or_default(|id| format!(" (container {id:.12} on node {node})"))
}

fn is_predefined(network: &Network) -> bool {
    let annotations = network.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
    annotations.is_some_and(|annotations| annotations.labels.contains_key(PREDEFINED_LABEL))
}
