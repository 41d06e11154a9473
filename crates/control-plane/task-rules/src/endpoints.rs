//! Derives a task's endpoints on overlay networks. Our leader does so for all tasks, and a node for its own.

pub mod fixed_address;
pub mod loopback;

use std::net::Ipv4Addr;

use swarm_proto::endpoints::EndpointRecord;
use swarm_proto::endpoints::endpoint_record::{Role, State};
use swarm_proto::network::recipient;
use swarm_proto::v1::port_config::PublishMode;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{Endpoint, Network, NetworkAttachment, PortConfig, Task, TaskState};

use crate::labels::primary;

/// The place of a task, or of a node, on an overlay network.
pub struct Place<'a> {
    /// The task's copy of the network.
    pub network: &'a Network,
    /// The task's IPv4 address.
    pub address: u32,
    /// The length of its subnet's prefix.
    pub prefix_len: u8,
    /// The other names of its service, or of the container that it attaches.
    pub aliases: &'a [String],
}

impl<'a> Place<'a> {
    /// `None` if the network is no overlay, or the attachment has no address.
    pub fn of(attachment: &'a NetworkAttachment) -> Option<Self> {
        let network = attachment.network.as_deref().filter(|n| n.is_overlay())?;
        let (address, prefix_len) = attachment.addresses.iter().find_map(|cidr| parse(cidr))?;
        Some(Self { network, address: address.into(), prefix_len, aliases: &attachment.aliases })
    }
}

/// Whether the managers want the task to stop. The desired state of a job's task is COMPLETE while it runs.
pub fn is_stopping(task: &Task) -> bool {
    task.desired_state() > TaskState::Complete
}

/// The task's places on overlay networks.
pub fn places(task: &Task) -> impl Iterator<Item = Place<'_>> {
    task.networks.iter().filter_map(Place::of)
}

/// The state of the task's endpoints; `None` if it has none.
pub fn endpoint_state(task: &Task, is_node_serving: bool) -> Option<State> {
    let is_replica = role(task, is_node_serving) == Role::Replica;
    if is_replica { Some(State::Starting) } else { state_without_role(task, is_node_serving) }
}

/// What the labels `swarm.primary.*` make of the task's endpoints.
pub fn role(task: &Task, is_node_serving: bool) -> Role {
    if !primary::is_candidate(task) {
        Role::Unselected
    } else if is_node_serving && primary::is_primary(task) {
        Role::Primary
    } else if state_without_role(task, is_node_serving) == Some(State::Serving) {
        Role::Replica
    } else {
        Role::Unavailable
    }
}

fn state_without_role(task: &Task, is_node_serving: bool) -> Option<State> {
    let unfinished = TaskState::Assigned..=TaskState::Running;
    let is_withdrawn = task.is_withdrawn();
    let is_unready = task.status.as_ref().is_some_and(|status| status.is_unready);
    if !unfinished.contains(&task.state()) || places(task).next().is_none() {
        None
    } else if is_stopping(task) || is_withdrawn || !is_node_serving {
        Some(State::Draining)
    } else if task.is_running() && !is_unready {
        Some(State::Serving)
    } else {
        Some(State::Starting)
    }
}

/// The record of a task's endpoint, without the number of its node, and with the role that it has while that node is up.
pub fn endpoint(task: &Task, place: &Place<'_>, state: State) -> EndpointRecord {
    let mut record = EndpointRecord {
        address: place.address,
        service_id: task.service_id.clone(),
        recipient: recipient(owner(task)),
        state: state.into(),
        role: role(task, true).into(),
        ..EndpointRecord::default()
    };
    if place.network.is_ingress() {
        record.ports = ingress_ports(task.endpoint.as_ref()).cloned().collect();
        record.loopback_ports = loopback::of(task.service_annotations.as_ref());
        record.http = task.http_target().cloned();
        record.is_proxy = crate::proxy::is_proxy(task);
        return record;
    }
    record.has_started = state == State::Starting && task.state() >= TaskState::Starting;
    record.names = task.status.as_ref().map_or_default(|status| status.dns_names.clone());
    // The aliases of a service's task belong to the service.
    for alias in place.aliases.iter().filter(|_| task.service_id.is_empty()) {
        if !record.names.contains(alias) {
            record.names.push(alias.clone());
        }
    }
    record
}

/// The ID of the task's service, or of the container that it attaches.
fn owner(task: &Task) -> &str {
    match task.runtime() {
        Some(Runtime::Attachment(attachment)) => &attachment.container_id,
        _ => &task.service_id,
    }
}

/// The virtual IP of a service on a network.
pub fn virtual_ip(endpoint: Option<&Endpoint>, network: &Network) -> Option<Ipv4Addr> {
    let found = endpoint?.virtual_ips.iter().find(|ip| ip.network_id == network.id)?;
    parse(&found.addr).map(|(address, _)| address)
}

/// The ports that a service publishes in ingress mode.
pub fn ingress_ports(endpoint: Option<&Endpoint>) -> impl Iterator<Item = &PortConfig> {
    let ports = endpoint.into_iter().flat_map(|endpoint| &endpoint.ports);
    ports.filter(|port| port.publish_mode() == PublishMode::Ingress && port.published_port != 0)
}

/// An IPv4 address such as `10.0.0.2/24`, and the length of its prefix.
fn parse(cidr: &str) -> Option<(Ipv4Addr, u8)> {
    let (address, prefix_len) = cidr.split_once('/').unwrap_or((cidr, "32"));
    Some((address.parse().ok()?, prefix_len.parse().ok().filter(|length| *length <= 32)?))
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{Annotations, Driver, TaskStatus};

    use super::*;
    use crate::labels::features::primary::HTTP;

    fn candidate(is_primary: bool, is_unready: bool, desired: TaskState) -> Task {
        let driver = Driver { name: "overlay".into(), ..Driver::default() };
        let network = Network { driver_state: Some(driver), ..Network::default() };
        let labels = [(HTTP.to_owned(), "80".to_owned())].into();
        let state = TaskState::Running.into();
        Task {
            service_annotations: Some(Annotations { labels, ..Annotations::default() }),
            networks: vec![NetworkAttachment {
                network: Some(network.into()),
                addresses: vec!["10.0.0.2/24".into()],
                ..NetworkAttachment::default()
            }],
            desired_state: desired.into(),
            status: Some(TaskStatus { state, is_primary, is_unready, ..TaskStatus::default() }),
            ..Task::default()
        }
    }

    #[test]
    fn only_a_primary_serves() {
        use TaskState::{Running, Shutdown};
        for (is_primary, is_unready, desired, is_node_serving, state, expect) in [
            (true, false, Running, true, State::Serving, Role::Primary),
            (true, true, Running, true, State::Starting, Role::Primary),
            (true, false, Shutdown, true, State::Draining, Role::Primary),
            (true, false, Running, false, State::Draining, Role::Unavailable),
            (false, false, Running, true, State::Starting, Role::Replica),
            (false, true, Running, true, State::Starting, Role::Unavailable),
            (false, false, Shutdown, true, State::Draining, Role::Unavailable),
        ] {
            let task = candidate(is_primary, is_unready, desired);
            let found = (endpoint_state(&task, is_node_serving), role(&task, is_node_serving));
            assert_eq!(found, (Some(state), expect), "{task:?}");
        }
    }
}
