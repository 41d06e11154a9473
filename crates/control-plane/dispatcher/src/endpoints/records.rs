//! Derives the records of the stream from tasks and services.

use std::collections::BTreeSet;

use swarm_proto::endpoints::endpoint_record::State;
use swarm_proto::endpoints::{EndpointRecord, ServiceRecord};
use swarm_proto::v1::{LoopbackPort, Network, NetworkAttachmentConfig, Service, Task};
use swarm_store::Confinement;
use swarm_task_rules::endpoints::{self, Place, ingress_ports, virtual_ip};

use super::own_name;
use super::peers::Standing;

pub(super) fn endpoint(
    task: &Task,
    place: &Place<'_>,
    node: Standing,
    state: State,
) -> EndpointRecord {
    let record = endpoints::endpoint(task, place, state);
    let recipient = if node.checks_recipients { record.recipient } else { 0 };
    let role = endpoints::role(task, node.is_serving).into();
    EndpointRecord { node: node.number, recipient, role, ..record }
}

/// The IDs of the networks that a service is on, given that of the ingress network.
pub(super) fn networks_of<'a>(service: &'a Service, ingress: Option<&'a str>) -> BTreeSet<&'a str> {
    let publishes = ingress_ports(service.endpoint.as_ref()).next().is_some()
        || !loopback_ports(service).is_empty();
    let targets = attachments(service).iter().map(|attachment| attachment.target.as_str());
    targets.filter(|id| Some(*id) != ingress).chain(ingress.filter(|_| publishes)).collect()
}

/// A service's record on a network. A removed service has only its ID, since others may take its name, address and
/// ports while its tasks stop.
pub(super) fn service(
    id: &str,
    service: Option<&Service>,
    slot_names: &BTreeSet<String>,
    network: &Network,
    confinement: &Confinement,
) -> ServiceRecord {
    let bare = ServiceRecord { id: id.to_owned(), ..ServiceRecord::default() };
    let Some(service) = service else { return bare };
    if network.is_ingress() {
        let ports = ingress_ports(service.endpoint.as_ref()).cloned().collect();
        return ServiceRecord { ports, loopback_ports: loopback_ports(service).to_vec(), ..bare };
    }
    let annotations = service.annotations();
    let here = attachments(service).iter().filter(|attachment| attachment.target == network.id);
    let aliases: Vec<String> = here.flat_map(|it| it.aliases.iter().cloned()).collect();
    ServiceRecord {
        name: annotations.map_or_default(|annotations| annotations.name.clone()),
        admits_starting: own_name::admits_starting(service),
        leads_back: own_name::leads_back(service, &aliases),
        aliases,
        slot_names: slot_names.iter().cloned().collect(),
        virtual_ip: virtual_ip(service.endpoint.as_ref(), network).map_or(0, u32::from),
        confined_to: confinement.stacks_of(service),
        ..bare
    }
}

fn loopback_ports(service: &Service) -> &[LoopbackPort] {
    service.endpoint.as_ref().map_or(&[], |endpoint| &endpoint.loopback_ports)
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
