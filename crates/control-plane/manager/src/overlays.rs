//! The rules that keep overlay networks away from leaders that cannot serve them.
//!
//! Our nodes learn the endpoints of a network from the leader. A stock engine or an older version of ours does not serve
//! them. So a swarm gets no overlay networks while it has such a manager, and no such manager while it uses them.

use swarm_allocator::publishes_on_ingress;
use swarm_proto::v1::{Network, Node, Service};
use swarm_store::{Object as _, Tables};
use tonic::Status;

/// Refuses `what` while a manager does not serve endpoints. A manager that has not described itself yet does not count.
pub(crate) fn check_managers(tables: &Tables, what: &str) -> Result<(), Status> {
    let is_unable =
        |node: &Node| node.may_lead() && node.description.is_some() && node.data_path().is_none();
    let Some(node) = tables.iter::<Node>().find(|node| is_unable(node)) else { return Ok(()) };
    let (kind, remedy) = if node.is_stock_engine() {
        ("is a stock Docker Engine", "demote")
    } else {
        ("runs an older version", "upgrade or demote")
    };
    Err(Status::failed_precondition(format!(
        "cannot {what}: manager {} {kind}, which as the leader would not tell the nodes where tasks run; \
         {remedy} it first",
        hostname(node)
    )))
}

/// Refuses a new manager that does not serve endpoints, if the swarm needs them. The ingress network alone needs none.
pub(crate) fn check_unused(tables: &Tables, who: &str) -> Result<(), Status> {
    let network = tables.iter::<Network>().find(|it| it.is_overlay() && !it.is_ingress());
    let usage =
        network.map(|network| format!("the swarm has the overlay network {}", network.name()));
    let usage = usage.or_else(|| {
        publisher(tables)
            .map(|service| format!("service {} publishes an ingress port", service.name()))
    });
    match usage {
        None => Ok(()),
        Some(usage) => Err(Status::failed_precondition(format!(
            "{who} cannot become a manager while {usage}: as the leader, a stock Docker Engine or an older version \
             would not tell the nodes where tasks run; it can be a worker"
        ))),
    }
}

/// A service that publishes a port on the ingress network.
pub(crate) fn publisher(tables: &Tables) -> Option<&Service> {
    let publishes = |service: &&Service| publishes_on_ingress(service.endpoint_spec());
    tables.iter::<Service>().map(|service| &**service).find(publishes)
}

/// The name by which users know a node.
pub(crate) fn hostname(node: &Node) -> &str {
    let described = node.description.as_ref().map(|description| description.hostname.as_str());
    described.filter(|name| !name.is_empty()).unwrap_or(&node.id)
}
