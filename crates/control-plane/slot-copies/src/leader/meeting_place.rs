//! Chooses the node on which to restore a slot that can't stay on its own, and shares a volume with another service.
//!
//! The slots that share the volume must choose the same node, also if their jobs run at the same time. So a node on which
//! one of them has been restored comes first, and otherwise the lowest ID decides.

use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::{Node, SlotData};
use swarm_store::Tables;

use super::adoption::could_adopt_on;
use super::slot::{constraints, meets};
use super::{backups, record};

/// The node for the restore of these volumes, among those that `suits` accepts. `None` if any node will do.
pub(super) fn meeting_place<'a>(
    tables: &'a Tables,
    data: &SlotData,
    volume_names: &[String],
    suits: impl Fn(&Node) -> bool,
) -> Option<&'a Node> {
    let sharers = sharers(tables, data, volume_names);
    let copies = sharers.iter().filter_map(|other| backups::of(tables, &other.slot).restores.pop());
    let restored_on: Vec<_> = copies.map(|copy| copy.node_id).collect();

    // The services that were on the same node must be able to follow.
    let neighbours = sharers.iter().filter(|other| other.node_id == data.node_id);
    let services: Vec<_> =
        neighbours.filter_map(|other| record::service_of(tables, &other.slot)).collect();

    let mut nodes: Vec<&Node> = tables.iter::<Node>().map(|node| &**node).collect();
    if services.is_empty() {
        nodes.retain(|node| restored_on.contains(&node.id));
    }
    nodes.retain(|node| suits(node) && takes_restores(node));
    nodes.retain(|node| services.iter().all(|service| meets(constraints(service), node)));

    nodes.sort_by_key(|node| (!restored_on.contains(&node.id), &node.id));
    nodes.into_iter().find(|node| could_adopt_on(tables, node, data, volume_names))
}

/// The slots of other services that use a volume with one of these names.
fn sharers(tables: &Tables, data: &SlotData, volume_names: &[String]) -> Vec<SlotData> {
    let (service_name, _) = record::split_slot_name(&data.slot);
    record::all(tables)
        .filter(|other| !record::is_of(&other.slot, service_name))
        .filter(|other| other.volume_names.iter().any(|name| volume_names.contains(name)))
        .collect()
}

fn takes_restores(node: &Node) -> bool {
    node.availability() == Availability::Active && node.is_ours()
}
