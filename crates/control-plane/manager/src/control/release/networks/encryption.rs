//! Turns the encryption of a stack's network on or off. The nodes follow the stored network, so no task is replaced.

use swarm_allocator::requested_networks;
use swarm_proto::link;
use swarm_proto::network::ENCRYPTED_OPTION;
use swarm_proto::stack::STACK_LABEL;
use swarm_proto::v1::{Network, Node, Service};
use swarm_store::{Object as _, Tables};
use swarm_task_rules::endpoints::places;
use tonic::Status;

use crate::overlays::hostname;

/// The network with the option's new value, or without the option.
pub(super) fn switched(
    tables: &Tables,
    network: &Network,
    value: Option<&String>,
) -> Result<Network, Status> {
    let is_on = value.is_some();
    let nodes = tables.iter::<Node>().filter(|node| node.description.is_some());
    let mut obstacles = nodes.filter_map(|node| node_obstacle(tables, network, node, is_on));
    if let Some(obstacle) = obstacles.next().or_else(|| guest(tables, network).filter(|_| !is_on)) {
        let (name, state) = (network.name(), if is_on { "encrypted" } else { "unencrypted" });
        return Err(Status::failed_precondition(format!(
            "the network {name} can't become {state}, because {obstacle}, or give the network another name in the \
             file, so that the services move to a new one"
        )));
    }
    let mut network = network.clone();
    let requested = network.spec.get_or_insert_default().driver_config.get_or_insert_default();
    for driver in network.driver_state.iter_mut().chain([requested]) {
        match value {
            Some(value) => driver.options.insert(ENCRYPTED_OPTION.to_owned(), value.clone()),
            None => driver.options.remove(ENCRYPTED_OPTION),
        };
    }
    Ok(network)
}

/// A node that is down counts too, since it may return with its tasks.
fn node_obstacle(tables: &Tables, network: &Network, node: &Node, is_on: bool) -> Option<String> {
    let name = hostname(node);
    if node.is_stock_engine() {
        return Some(format!("node {name} is a Docker Engine; take it over or remove it"));
    }
    let Some(path) = node.data_path().filter(|path| path.link_version >= link::VERSION) else {
        return Some(format!("node {name} runs an older version; upgrade or remove it"));
    };
    let tasks = tables.tasks_by_node(&node.id).filter(|task| !task.has_ended());
    let mut used = tasks.flat_map(|task| places(task));
    let error = &path.encryption_error;
    (is_on && !error.is_empty() && used.any(|place| place.network.id == network.id))
        .then(|| format!("node {name} can't encrypt ({error}); drain it"))
}

/// Another stack may have joined the network only because it was encrypted.
fn guest(tables: &Tables, network: &Network) -> Option<String> {
    let stack = super::stack(network.spec.as_ref()?);
    let is_guest = |service: &&Service| {
        let mut requested = service.spec.iter().flat_map(requested_networks);
        service.annotations().and_then(|it| it.labels.get(STACK_LABEL)) != stack
            && requested.any(|it| it.target == network.id || it.target == network.name())
    };
    let name = tables.iter::<Service>().map(|it| &**it).find(is_guest)?.name();
    Some(format!("the service {name} uses it from outside this stack; take that service off it"))
}
