//! Checks after the faults that every node knows exactly what the tables say about its overlay networks.

use std::collections::{BTreeMap, BTreeSet};

use swarm_proto::v1::{Node, Service, Task};
use swarm_store::Tables;

use super::overlay::{addresses, endpoint_state, followers, ingress_ports, show, virtual_ips};
use crate::client::networks::INGRESS;
use crate::follower::FollowerView;

/// The first difference; `None` if there is none.
pub(crate) fn outdated_view(
    tables: &Tables,
    views: &BTreeMap<String, FollowerView>,
) -> Option<String> {
    let followers = followers(tables);
    let empty = FollowerView::default();
    tables.iter::<Node>().filter(|node| node.number != 0 && !node.is_down()).find_map(|node| {
        let own = followers.iter().filter(|(follower, _)| *follower == node.id);
        let expected = expected(tables, node, &own.map(|(_, network)| network.as_str()).collect());
        let known = known(views.get(&node.id).unwrap_or(&empty));
        let fact = known.symmetric_difference(&expected).next()?;
        let verb = if known.contains(fact) { "still has" } else { "lacks" };
        Some(format!("every view equals the tables: {} {verb} {fact}", node.id))
    })
}

fn expected(tables: &Tables, own: &Node, networks: &BTreeSet<&str>) -> BTreeSet<String> {
    let mut facts: BTreeSet<String> = networks.iter().map(|id| format!("network {id}")).collect();
    let peers = tables.iter::<Node>().filter(|node| node.number != 0 && !networks.is_empty());
    facts.extend(peers.map(|node| format!("peer {} at {}", node.number, peer_address(node))));
    let others = tables.iter::<Node>().filter(|node| node.number != 0 && !networks.is_empty());
    facts.extend(
        others.filter(|node| !node.is_down()).map(|node| format!("the key of {}", node.number)),
    );
    facts.extend((!networks.is_empty()).then(|| format!("number {}", own.number)));
    for task in tables.iter::<Task>() {
        let node = tables.get::<Node>(&task.node_id);
        let Some((state, node)) = endpoint_state(tables, task).zip(node) else { continue };
        for address in addresses(task).filter(|(network, _)| networks.contains(network.as_str())) {
            let status = task.status.as_ref().filter(|_| address.0 != INGRESS);
            let names = status.map_or_default(|status| status.dns_names.as_slice());
            let address = show(&address);
            let service = &task.service_id;
            let node = node.number;
            facts.insert(format!("{address} of {service} at {node}, {state:?}, {names:?}"));
        }
    }
    for service in tables.iter::<Service>() {
        let id = &service.id;
        let is_known = |network: &str| network != INGRESS && networks.contains(network);
        let ips = virtual_ips(service).filter(|(network, _)| is_known(network));
        facts.extend(ips.map(|address| format!("virtual IP {} of {id}", show(&address))));
        facts.extend(ingress_ports(service).map(|port| format!("port {port} of {id}")));
    }
    facts
}

fn known(view: &FollowerView) -> BTreeSet<String> {
    let mut facts: BTreeSet<String> =
        view.peers.iter().map(|(number, address)| format!("peer {number} at {address}")).collect();
    facts.extend(view.with_key.iter().map(|number| format!("the key of {number}")));
    for (network, records) in &view.networks {
        facts.extend([format!("network {network}"), format!("number {}", view.own_number)]);
        let show = |address| show(&(network.clone(), address));
        for it in records.endpoints.values() {
            let address = show(it.address);
            let service = &it.service_id;
            let node = it.node;
            facts.insert(format!(
                "{address} of {service} at {node}, {:?}, {:?}",
                it.state(),
                it.names
            ));
        }
        for (id, service) in &records.services {
            let ip = Some(service.virtual_ip).filter(|ip| *ip != 0);
            facts.extend(ip.map(|ip| format!("virtual IP {} of {id}", show(ip))));
            facts.extend(
                service.ports.iter().map(|it| format!("port {} of {id}", it.published_port)),
            );
        }
    }
    facts
}

fn peer_address(node: &Node) -> &str {
    let path = node.description.as_ref().and_then(|description| description.data_path.as_ref());
    path.map_or("", |path| &path.address)
}
