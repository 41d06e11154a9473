//! The addresses that stored objects hold.

use std::net::Ipv4Addr;

use swarm_proto::v1::{NetworkAttachment, Node, Service, Task, TaskState};
use swarm_task_rules::endpoints::fixed_address;

/// The ID of a network, and an address in it.
pub(crate) type Holding<'a> = (&'a str, u32);

/// An object that can hold addresses.
pub(crate) trait Holder {
    fn holdings(&self) -> Vec<Holding<'_>>;
}

impl Holder for Task {
    fn holdings(&self) -> Vec<Holding<'_>> {
        if is_finished(self) { Vec::new() } else { of_attachments(&self.networks) }
    }
}

impl Holder for Node {
    fn holdings(&self) -> Vec<Holding<'_>> {
        of_attachments(&self.attachments)
    }
}

impl Holder for Service {
    fn holdings(&self) -> Vec<Holding<'_>> {
        let ips = self.endpoint.iter().flat_map(|endpoint| &endpoint.virtual_ips);
        let ips = ips.filter_map(|ip| Some((ip.network_id.as_str(), parse(&ip.addr)?)));
        let fixed = self.spec.iter().flat_map(fixed_address::of_service);
        ips.chain(fixed.map(|(network, address)| (network, address.to_bits()))).collect()
    }
}

/// Whether a task has ended, or never reached a node and never will.
pub(crate) fn is_finished(task: &Task) -> bool {
    let state = task.state();
    state > TaskState::Running
        || (state < TaskState::Assigned && task.desired_state() > TaskState::Complete)
}

pub(crate) fn of_attachments(attachments: &[NetworkAttachment]) -> Vec<Holding<'_>> {
    let mut holdings = Vec::new();
    for attachment in attachments {
        let Some(network) = &attachment.network else { continue };
        let addresses = attachment.addresses.iter().filter_map(|address| parse(address));
        holdings.extend(addresses.map(|address| (network.id.as_str(), address)));
    }
    holdings
}

/// An IPv4 address, with or without a prefix length.
pub(crate) fn parse(text: &str) -> Option<u32> {
    let address = text.split_once('/').map_or(text, |(address, _)| address);
    address.parse().ok().map(Ipv4Addr::to_bits)
}
