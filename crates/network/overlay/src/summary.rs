//! What `docker network inspect` shows of an overlay network beyond its containers on this node. Pure.

use std::net::Ipv4Addr;

use swarm_proto::endpoints::{EndpointRecord, ServiceRecord};

use crate::node_number::NodeNumber;
use crate::plan::{Plan, Port};

/// A network as this node knows it.
#[derive(Debug, Clone, Default)]
pub struct Summary {
    /// The number and the address of each node that takes part, this one included.
    pub peers: Vec<(u16, String)>,
    /// The services. Attached containers are the tasks of one without a name.
    pub services: Vec<ServiceSummary>,
}

/// A service on a network.
#[derive(Debug, Clone)]
pub struct ServiceSummary {
    /// Its name. On the ingress network, nodes only know its ID.
    pub name: String,
    /// Its virtual IP.
    pub virtual_ip: Option<Ipv4Addr>,
    /// Its ingress ports, as pairs of the target and the published port.
    pub ports: Vec<(u16, u16)>,
    /// The tasks that get its connections.
    pub tasks: Vec<TaskSummary>,
}

/// A task on a network.
#[derive(Debug, Clone)]
pub struct TaskSummary {
    /// The name of its container.
    pub name: String,
    /// Its address.
    pub address: Ipv4Addr,
    /// The address of its node.
    pub host: String,
}

impl Summary {
    pub(crate) fn of(plan: &Plan<'_>) -> Self {
        let service = |service: &ServiceRecord| ServiceSummary::of(plan, service);
        // Attached containers have an empty service ID, as the default record does.
        let attached = Some(service(&ServiceRecord::default())).filter(|all| !all.tasks.is_empty());
        let peers =
            plan.peers.iter().filter(|(number, _)| **number == plan.own || plan.needs(**number));
        Self {
            peers: peers.map(|(number, peer)| (number.0, peer.address.clone())).collect(),
            services: plan.network.services.values().map(service).chain(attached).collect(),
        }
    }
}

impl ServiceSummary {
    fn of(plan: &Plan<'_>, service: &ServiceRecord) -> Self {
        let serving = plan.serving(&service.id);
        Self {
            name: if service.name.is_empty() { &service.id } else { &service.name }.clone(),
            virtual_ip: (service.virtual_ip != 0).then(|| service.virtual_ip.into()),
            ports: Port::published(&service.ports).map(|(port, to)| (to, port.number)).collect(),
            tasks: serving.into_iter().map(|record| TaskSummary::of(plan, record)).collect(),
        }
    }
}

impl TaskSummary {
    fn of(plan: &Plan<'_>, record: &EndpointRecord) -> Self {
        let peer = plan.peers.get(&NodeNumber::of(record.node));
        Self {
            name: record.names.first().cloned().unwrap_or_default(),
            address: record.address.into(),
            host: peer.map_or_default(|peer| peer.address.clone()),
        }
    }
}
