//! The node's own tasks on overlay networks, each with the status that the node has given it. Pure.

use std::collections::BTreeMap;

use ipnet::Ipv4Net;
use swarm_gossip::{Endpoint, Listing, Port, Service};
use swarm_overlay::published_mac;
use swarm_proto::endpoints::endpoint_record::State;
use swarm_proto::endpoints::{EndpointRecord, Peer, ServiceRecord};
use swarm_proto::id::{NetworkId, TaskId};
use swarm_proto::network::UNNUMBERED;
use swarm_proto::v1::{Annotations, Network, Task, TaskState, TaskStatus};
use swarm_task_rules::endpoints::{
    Place, endpoint, endpoint_state, ingress_ports, places, virtual_ip,
};
use swarm_task_rules::labels::features::primary;

use crate::settings::Settings;
use crate::tables::{Table, Tables};

/// The tasks have only the fields that their endpoints depend on.
#[derive(Debug, Default)]
pub(crate) struct OwnTasks(BTreeMap<TaskId, Box<Task>>);

impl OwnTasks {
    /// Follows the managers' version of a task. The node knows the status better.
    pub(crate) fn assign(&mut self, task: &Task) -> bool {
        if shared_places(task).next().is_none() {
            return false;
        }
        let known = self.0.remove(&task.id).and_then(|known| known.status);
        let kept = Task {
            id: task.id.clone(),
            service_id: task.service_id.clone(),
            service_annotations: task.service_annotations.as_ref().map(name_and_probe),
            spec: task.spec.clone(),
            networks: task.networks.clone(),
            endpoint: task.endpoint.clone(),
            desired_state: task.desired_state,
            status: known.or(task.status.as_ref().map(essence)),
            ..Task::default()
        };
        self.0.insert(task.task_id(), Box::new(kept));
        true
    }

    pub(crate) fn report(&mut self, id: &str, status: &TaskStatus) -> bool {
        let status = Some(essence(status));
        self.0
            .get_mut(id)
            .is_some_and(|task| std::mem::replace(&mut task.status, status) != task.status)
    }

    /// The task keeps its route while its container stops.
    pub(crate) fn unassign(&mut self, id: &str) -> bool {
        self.0.get_mut(id).map(|task| task.set_desired_state(TaskState::Remove)).is_some()
    }

    pub(crate) fn forget(&mut self, id: &str) -> bool {
        self.0.remove(id).is_some()
    }

    /// The networks on which others may send new connections to a task.
    pub(crate) fn networks_of_running(&self, id: &str) -> Vec<NetworkId> {
        let task = self.0.get(id).filter(|task| task.is_running());
        task.into_iter()
            .flat_map(|task| shared_places(task))
            .map(|at| at.network.network_id())
            .collect()
    }

    /// What our leader would send if the swarm had only this node.
    pub(crate) fn tables(&self, settings: &Settings) -> Tables {
        let balancer = settings.balancer();
        let own = Peer {
            number: UNNUMBERED,
            address: settings.tunnel_end.to_string(),
            ingress_address: balancer.as_ref().map_or(0, |place| place.address),
            ..Peer::default()
        };
        let vxlan_port = settings.vxlan_port;
        let peers = BTreeMap::from([(UNNUMBERED, own)]);
        let mut tables = Tables { own_number: UNNUMBERED, vxlan_port, peers, ..Tables::default() };
        let table_of =
            |network: &Network| Table { definition: network.clone(), ..Table::default() };
        tables.networks.extend(balancer.map(|it| (it.network.network_id(), table_of(it.network))));
        let mut records: Vec<_> = self.records().collect();
        // If an address or a service has several records, one that drains gives way.
        records.sort_by_key(|(.., record)| record.state() != State::Draining);
        for (task, place, record) in records {
            let table = tables
                .networks
                .entry(place.network.network_id())
                .or_insert_with(|| table_of(place.network));
            let service = service(task, &place).map(service_record);
            table.services.extend(service.map(|it| (it.id.clone().into(), it)));
            table.endpoints.insert(record.address, record);
        }
        tables
    }

    /// What the node tells the gossip.
    pub(crate) fn endpoints(&self, settings: &Settings) -> BTreeMap<NetworkId, Vec<Endpoint>> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        let mut add = |id: &str, place: &Place<'_>, listing| {
            all.entry(place.network.network_id()).or_default().push(Endpoint {
                id: id.to_owned(),
                address: Ipv4Net::new_assert(place.address.into(), place.prefix_len),
                mac: published_mac(place.address.into()).0,
                tunnel_end: settings.tunnel_end,
                listing,
            });
        };
        if let Some(place) = settings.balancer() {
            add("balancer", &place, None);
        }
        for (task, place, record) in self.records().filter(|(_, at, _)| settings.shares(at.network))
        {
            // Nobody resolves names on the ingress network, but a stock engine ignores a record without one.
            let names = if place.network.is_ingress() {
                Some((&task.id, &[][..]))
            } else {
                record.names.split_first()
            };
            let names = names.filter(|_| record.state() != State::Starting);
            let listing = names.map(|(name, aliases)| Listing {
                name: name.clone(),
                aliases: aliases.to_vec(),
                service: service(task, &place),
                is_disabled: record.state() == State::Draining,
            });
            add(&task.id, &place, listing);
        }
        all
    }

    fn records(&self) -> impl Iterator<Item = (&Task, Place<'_>, EndpointRecord)> {
        let unfinished =
            self.0.values().filter_map(|task| Some((&**task, endpoint_state(task, true)?)));
        unfinished.flat_map(|(task, state)| {
            shared_places(task).map(move |place| {
                let record = EndpointRecord { node: UNNUMBERED, ..endpoint(task, &place, state) };
                (task, place, record)
            })
        })
    }
}

pub(crate) fn service_record(service: Service) -> ServiceRecord {
    let Service { id, name, aliases, virtual_ip, .. } = service;
    ServiceRecord {
        id,
        name,
        aliases,
        virtual_ip: virtual_ip.map_or(0, u32::from),
        ..ServiceRecord::default()
    }
}

fn shared_places(task: &Task) -> impl Iterator<Item = Place<'_>> {
    places(task).filter(|place| place.network.is_shareable())
}

/// The task's service, as it was when the task was created.
fn service(task: &Task, place: &Place<'_>) -> Option<Service> {
    let annotations = task.service_annotations.as_ref().filter(|_| !task.service_id.is_empty())?;
    let ports = ingress_ports(task.endpoint.as_ref().filter(|_| place.network.is_ingress()));
    Some(Service {
        id: task.service_id.clone(),
        name: annotations.name.clone(),
        aliases: place.aliases.to_vec(),
        virtual_ip: virtual_ip(task.endpoint.as_ref(), place.network),
        ports: ports
            .map(|port| Port {
                name: port.name.clone(),
                protocol: port.protocol,
                target: port.target_port,
                published: port.published_port,
            })
            .collect(),
    })
}

fn name_and_probe(all: &Annotations) -> Annotations {
    let labels = primary::LABELS.iter().filter_map(|name| all.labels.get_key_value(*name));
    let labels = labels.map(|(name, value)| (name.clone(), value.clone())).collect();
    Annotations { name: all.name.clone(), labels, ..Annotations::default() }
}

fn essence(status: &TaskStatus) -> TaskStatus {
    let TaskStatus { state, is_unready, is_primary, is_withdrawn, .. } = *status;
    TaskStatus {
        state,
        is_unready,
        is_primary,
        is_withdrawn,
        dns_names: status.dns_names.clone(),
        ..Default::default()
    }
}
