//! Derives the records of the stream from tasks and services.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use swarm_proto::endpoints::endpoint_record::State;
use swarm_proto::endpoints::{EndpointRecord, ServiceRecord};
use swarm_proto::network::recipient;
use swarm_proto::v1::port_config::PublishMode;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{
    Endpoint, Network, NetworkAttachmentConfig, PortConfig, Service, Task, TaskState,
};

use super::peers::Standing;

/// A task's place on an overlay network.
pub(super) struct Place<'a> {
    /// The task's copy of the network.
    pub(super) network: &'a Network,
    pub(super) address: u32,
    aliases: &'a [String],
}

/// Whether the managers want the task to stop. The desired state of a job's task is COMPLETE while it runs.
pub(crate) fn is_stopping(task: &Task) -> bool {
    task.desired_state() > TaskState::Complete
}

/// The task's places on overlay networks.
pub(super) fn places(task: &Task) -> impl Iterator<Item = Place<'_>> {
    task.networks.iter().filter_map(|attachment| {
        let network = attachment.network.as_deref().filter(|n| n.is_overlay())?;
        let address = attachment.addresses.iter().find_map(|cidr| address(cidr))?;
        Some(Place { network, address, aliases: &attachment.aliases })
    })
}

/// The state of the task's endpoints; `None` if it has none.
pub(super) fn endpoint_state(task: &Task, is_node_serving: bool) -> Option<State> {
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

pub(super) fn endpoint(
    task: &Task,
    place: &Place<'_>,
    node: Standing,
    state: State,
) -> EndpointRecord {
    let mut record = EndpointRecord {
        address: place.address,
        service_id: task.service_id.clone(),
        node: node.number,
        recipient: if node.checks_recipients { recipient(owner(task)) } else { 0 },
        state: state.into(),
        ..EndpointRecord::default()
    };
    if place.network.is_ingress() {
        record.ports = ingress_ports(task.endpoint.as_ref()).cloned().collect();
        return record;
    }
    record.has_started = state == State::Starting && task.state() >= TaskState::Starting;
    record.names = task.status.as_ref().map(|status| status.dns_names.clone()).unwrap_or_default();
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

/// The IDs of the networks that a service is on, given that of the ingress network.
pub(super) fn networks_of<'a>(service: &'a Service, ingress: Option<&'a str>) -> BTreeSet<&'a str> {
    let publishes = ingress_ports(service.endpoint.as_ref()).next().is_some();
    let targets = attachments(service).iter().map(|attachment| attachment.target.as_str());
    targets.filter(|id| Some(*id) != ingress).chain(ingress.filter(|_| publishes)).collect()
}

/// A service's record on a network. A removed service has only its ID, since others may take its name, address and
/// ports while its tasks stop.
pub(super) fn service(id: &str, service: Option<&Service>, network: &Network) -> ServiceRecord {
    let bare = ServiceRecord { id: id.to_owned(), ..ServiceRecord::default() };
    let Some(service) = service else { return bare };
    if network.is_ingress() {
        let ports = ingress_ports(service.endpoint.as_ref()).cloned().collect();
        return ServiceRecord { ports, ..bare };
    }
    let annotations = service.annotations();
    let here = attachments(service).iter().filter(|attachment| attachment.target == network.id);
    let mut virtual_ips = service.endpoint.iter().flat_map(|endpoint| &endpoint.virtual_ips);
    let virtual_ip = virtual_ips.find(|ip| ip.network_id == network.id);
    ServiceRecord {
        name: annotations.map(|annotations| annotations.name.clone()).unwrap_or_default(),
        aliases: here.flat_map(|attachment| attachment.aliases.iter().cloned()).collect(),
        virtual_ip: virtual_ip.and_then(|ip| address(&ip.addr)).unwrap_or_default(),
        ..bare
    }
}

#[expect(deprecated, reason = "old clients still name a service's networks there")]
fn attachments(service: &Service) -> &[NetworkAttachmentConfig] {
    let Some(spec) = &service.spec else { return &[] };
    spec.task
        .as_ref()
        .map(|task| &task.networks)
        .filter(|list| !list.is_empty())
        .unwrap_or(&spec.networks)
}

fn ingress_ports(endpoint: Option<&Endpoint>) -> impl Iterator<Item = &PortConfig> {
    let ports = endpoint.into_iter().flat_map(|endpoint| &endpoint.ports);
    ports.filter(|port| port.publish_mode() == PublishMode::Ingress && port.published_port != 0)
}

/// The number of an IPv4 address such as `10.0.0.2/24`.
fn address(cidr: &str) -> Option<u32> {
    cidr.split('/').next()?.parse::<Ipv4Addr>().ok().map(u32::from)
}
