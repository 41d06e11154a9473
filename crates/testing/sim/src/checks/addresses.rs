//! Checks that no address, VNI, ingress port or node number has two holders at once.

use std::collections::BTreeMap;

use swarm_proto::network::VNI_OPTION;
use swarm_proto::v1::{Network, Node, Service, Task};
use swarm_store::Tables;

use super::overlay::{addresses, holds_addresses, ingress_ports, show, virtual_ips};
use crate::violation::{Violation, violation};

pub(super) fn check(tables: &Tables) -> Result<(), Violation> {
    let tasks = tables.iter::<Task>().filter(|task| holds_addresses(task));
    let of_tasks = tasks.flat_map(|task| addresses(task).map(|address| (address, &task.id)));
    let services = || tables.iter::<Service>();
    let of_services = services().flat_map(|it| virtual_ips(it).map(|address| (address, &it.id)));
    once("an address", of_tasks.chain(of_services), show)?;
    let ports = services().flat_map(|it| ingress_ports(it).map(|port| (port, &it.id)));
    once("an ingress port", ports, u32::to_string)?;
    let vnis = tables.iter::<Network>().filter_map(|it| Some((it.option(VNI_OPTION)?, &it.id)));
    once("a VNI", vnis, ToString::to_string)?;
    let nodes = tables.iter::<Node>().filter(|node| node.number != 0);
    once("a node number", nodes.map(|node| (node.number, &node.id)), u32::to_string)
}

fn once<'a, T: Ord>(
    what: &str,
    held: impl Iterator<Item = (T, &'a String)>,
    show: impl Fn(&T) -> String,
) -> Result<(), Violation> {
    let mut holders = BTreeMap::new();
    for (value, holder) in held {
        if let Some(other) = holders.get(&value) {
            return Err(violation!(
                "{what} is given once: {} to {other} and {holder}",
                show(&value)
            ));
        }
        holders.insert(value, holder);
    }
    Ok(())
}
