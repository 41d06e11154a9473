//! The rules that keep overlay networks away from leaders that cannot serve them.
//!
//! Under a stock leader, our nodes have no networks with IPv6, and others only if they all take part in the gossip. Under a
//! leader of our oldest version they have none. So a swarm gets no other networks while it has such a manager, and no such
//! manager while it uses them.

use std::collections::BTreeSet;

use swarm_allocator::publishes_on_ingress;
use swarm_proto::network::Feature;
use swarm_proto::v1::{Network, Node, Service};
use swarm_store::{Object as _, Tables};
use swarm_task_rules::endpoints::places;
use tonic::Status;

/// Refuses `what` while a manager could not serve a network with this feature. A manager that has not described itself
/// yet does not count.
pub(crate) fn check_managers(
    tables: &Tables,
    what: &str,
    feature: Option<Feature>,
) -> Result<(), Status> {
    let managers =
        tables.iter::<Node>().filter(|node| node.may_lead() && node.description.is_some());
    for node in managers.filter(|node| node.data_path().is_none()) {
        if let Some(obstacle) = obstacle(tables, node.is_stock_engine(), feature) {
            let (kind, remedy) = if node.is_stock_engine() {
                ("is a Docker Engine", "demote")
            } else {
                ("runs an older version", "upgrade or demote")
            };
            let name = hostname(node);
            return Err(Status::failed_precondition(format!(
                "cannot {what}: manager {name} {kind}, and if it leads, {obstacle}; {remedy} it first"
            )));
        }
    }
    Ok(())
}

/// Refuses a new manager that does not serve endpoints, if the swarm needs them. The ingress network alone needs none.
pub(crate) fn check_unused(tables: &Tables, who: &str, is_stock: bool) -> Result<(), Status> {
    if swarm_sites::service::find(tables).is_some() {
        return Err(Status::failed_precondition(format!(
            "{who} cannot become a manager while the HTTP proxy is enabled; it can be a worker"
        )));
    }
    let without_esp = used_without_esp(tables);
    let networks = tables.iter::<Network>().filter(|network| network.is_overlay());
    let mut uses = networks.filter_map(|network| {
        let usage = if network.is_ingress() {
            format!("service {} publishes an ingress port", publisher(tables)?.name())
        } else {
            format!("the swarm has the overlay network {}", network.name())
        };
        Some((usage, network.unshared_feature(!without_esp.contains(network.id.as_str()))))
    });
    match uses.find_map(|(usage, feature)| Some((usage, obstacle(tables, is_stock, feature)?))) {
        None => Ok(()),
        Some((usage, obstacle)) => Err(Status::failed_precondition(format!(
            "{who} cannot become a manager while {usage}: if it leads, {obstacle}; it can be a worker"
        ))),
    }
}

/// The IDs of the networks that have a task on a node of ours that lacks ESP.
fn used_without_esp(tables: &Tables) -> BTreeSet<&str> {
    let nodes = tables.iter::<Node>().filter(|node| node.data_path().is_some() && !node.has_esp());
    let tasks = nodes.flat_map(|node| tables.tasks_by_node(&node.id));
    let places = tasks.filter(|task| !task.has_ended()).flat_map(|task| places(task));
    places.map(|place| place.network.id.as_str()).collect()
}

/// Why a network would not work under a leader that serves no endpoints.
fn obstacle(tables: &Tables, is_stock: bool, feature: Option<Feature>) -> Option<String> {
    match feature {
        _ if !is_stock => Some("nodes don't learn where tasks run".to_owned()),
        Some(Feature::Encryption) => {
            Some("tasks on nodes whose kernel has no ESP are cut off".to_owned())
        }
        Some(feature) => Some(format!("{} work on Docker Engines only", feature.name())),
        None => tables.iter::<Node>().find(|node| node.lacks_gossip()).map(|node| {
            format!("node {}, which runs an older version, has no overlay networks", hostname(node))
        }),
    }
}

/// A service that publishes a port on the ingress network.
pub(crate) fn publisher(tables: &Tables) -> Option<&Service> {
    let publishes = |service: &&Service| service.spec.as_ref().is_some_and(publishes_on_ingress);
    tables.iter::<Service>().map(|service| &**service).find(publishes)
}

/// The name by which users know a node.
pub(crate) fn hostname(node: &Node) -> &str {
    let described = node.description.as_ref().map(|description| description.hostname.as_str());
    described.filter(|name| !name.is_empty()).unwrap_or(&node.id)
}
