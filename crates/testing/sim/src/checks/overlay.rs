//! What the tables say about overlay networks, for the checks. Written independently of the dispatcher.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use swarm_proto::endpoints::endpoint_record::State;
use swarm_proto::v1::port_config::PublishMode;
use swarm_proto::v1::{Node, Service, Task, TaskState};
use swarm_store::Tables;

use crate::client::networks::INGRESS;

/// A network's ID and an address on it.
pub(super) type Address = (String, u32);

/// The addresses of a task.
pub(super) fn addresses(task: &Task) -> impl Iterator<Item = Address> {
    task.networks.iter().flat_map(|attachment| {
        let network = attachment.network.as_ref().map(|network| &network.id);
        attachment.addresses.iter().filter_map(move |cidr| Some((network?.clone(), number(cidr)?)))
    })
}

/// The virtual IPs of a service.
pub(super) fn virtual_ips(service: &Service) -> impl Iterator<Item = Address> {
    let ips = service.endpoint.iter().flat_map(|endpoint| &endpoint.virtual_ips);
    ips.filter_map(|ip| Some((ip.network_id.clone(), number(&ip.addr)?)))
}

/// The ports that a service publishes on every node.
pub(super) fn ingress_ports(service: &Service) -> impl Iterator<Item = u32> {
    let ports = service.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    ports.filter(|port| port.publish_mode() == PublishMode::Ingress).map(|port| port.published_port)
}

/// Whether a task has not ended, and is on a node or may still get one.
pub(super) fn holds_addresses(task: &Task) -> bool {
    let is_given_up =
        task.state() < TaskState::Assigned && task.desired_state() >= TaskState::Shutdown;
    !task.has_ended() && !is_given_up
}

/// The state of a task's endpoints; `None` if it has none.
pub(super) fn endpoint_state(tables: &Tables, task: &Task) -> Option<State> {
    let node = tables.get::<Node>(&task.node_id)?;
    let is_wanted = task.desired_state() < TaskState::Shutdown && !node.is_down();
    match task.state() {
        state if state < TaskState::Assigned || state > TaskState::Running => None,
        _ if !is_wanted => Some(State::Draining),
        TaskState::Running => Some(State::Serving),
        _ => Some(State::Starting),
    }
}

/// Which node follows which network, as (node, network). Nodes that are down are left out.
pub(super) fn followers(tables: &Tables) -> BTreeSet<(String, String)> {
    let placed = tables.iter::<Task>().filter(|task| endpoint_state(tables, task).is_some());
    let mut followers: BTreeSet<(String, String)> = placed
        .flat_map(|task| addresses(task).map(|(network, _)| (task.node_id.clone(), network)))
        .collect();
    if followers.iter().any(|(_, network)| network == INGRESS)
        || tables.iter::<Service>().any(|service| ingress_ports(service).next().is_some())
    {
        followers.extend(tables.iter::<Node>().map(|node| (node.id.clone(), INGRESS.to_owned())));
    }
    followers.retain(|(node, _)| {
        tables.get::<Node>(node).is_some_and(|node| node.number != 0 && !node.is_down())
    });
    followers
}

/// An address as people write it.
pub(super) fn show((network, address): &Address) -> String {
    format!("{} on {network}", Ipv4Addr::from(*address))
}

fn number(cidr: &str) -> Option<u32> {
    cidr.split('/').next()?.parse::<Ipv4Addr>().ok().map(u32::from)
}
