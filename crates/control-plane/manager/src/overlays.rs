//! Finds the overlay networks that a stock leader cannot serve.
//!
//! Under such a leader, our nodes have only the networks that they can share through Docker's gossip.

use std::collections::BTreeSet;

use swarm_allocator::publishes_on_ingress;
use swarm_proto::v1::{Network, Node, Service};
use swarm_store::{Object as _, Tables};
use swarm_task_rules::endpoints::places;
use swarm_task_rules::level::{FeatureUse, ManagerFeature};
use tonic::Status;

use crate::level;

/// Refuses `action` on a network that stock engines can't share, if that is above the swarm's level.
pub(crate) fn check_shareable(
    tables: &Tables,
    network: &Network,
    action: &'static str,
) -> Result<(), Status> {
    let Some(feature) = network.unshared_feature(true) else { return Ok(()) };
    level::check_feature(tables, ManagerFeature::UnsharedNetwork(feature), action)
}

/// The networks that stock engines can't share. The ingress network counts only while a service publishes a port on it.
pub(crate) fn unshared_uses(tables: &Tables) -> impl Iterator<Item = FeatureUse> {
    let without_esp = used_without_esp(tables);
    let networks = tables.iter::<Network>().filter(|network| network.is_overlay());
    networks.filter_map(move |network| {
        let feature = network.unshared_feature(!without_esp.contains(network.id.as_str()))?;
        let evidence = if network.is_ingress() {
            format!("service {} publishes an ingress port", publisher(tables)?.name())
        } else {
            format!("the swarm has the overlay network {}", network.name())
        };
        Some(FeatureUse { feature: ManagerFeature::UnsharedNetwork(feature), evidence })
    })
}

/// The IDs of the networks that have a task on a node of ours that lacks ESP.
fn used_without_esp(tables: &Tables) -> BTreeSet<&str> {
    let nodes = tables.iter::<Node>().filter(|node| node.data_path().is_some() && !node.has_esp());
    let tasks = nodes.flat_map(|node| tables.tasks_by_node(&node.id));
    let places = tasks.filter(|task| !task.has_ended()).flat_map(|task| places(task));
    places.map(|place| place.network.id.as_str()).collect()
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
