//! The DNS records of services and endpoints.

use std::net::{IpAddr, Ipv4Addr};

use swarm_dns::{Claim, Record, Zone, ZoneChange};
use swarm_proto::endpoints::endpoint_record::State;
use swarm_proto::endpoints::{EndpointRecord, ServiceRecord};
use swarm_proto::stack;

use super::Plan;
use crate::local::service_recipient;
use crate::node_number::NodeNumber;
use crate::view::Part;

impl Plan<'_> {
    /// All records of the network.
    pub(crate) fn zone(&self) -> Zone {
        self.zone_change("", &self.parts()).records
    }

    /// The records of some parts. The ingress network has none.
    pub(crate) fn zone_change<'p>(
        &self,
        zone: &str,
        parts: impl IntoIterator<Item = &'p Part>,
    ) -> ZoneChange {
        let mut change = ZoneChange { zone: zone.to_owned(), ..ZoneChange::default() };
        let mut set = |key: String, record| match record {
            Some(record) => drop(change.records.insert(key, record)),
            None => change.removed.push(key),
        };
        for part in parts.into_iter().filter(|_| !self.definition.is_ingress) {
            match part {
                Part::Peer(number) if *number == self.own => {
                    set("subnets".into(), self.subnets_record())
                }
                Part::Peer(_) => {}
                Part::StartedTasks(id) => set(format!("peers {id}"), self.peers_record(id)),
                Part::Endpoint(address) => set(address.to_string(), self.endpoint_record(*address)),
                Part::Service(id) => {
                    let mut records = self.service_records(id).into_iter().flatten();
                    for kind in ["service", "tasks", "slots"] {
                        set(format!("{kind} {id}"), records.next());
                    }
                }
            }
        }
        change
    }

    fn endpoint_record(&self, address: Ipv4Addr) -> Option<Record> {
        let record = self.network.endpoints.get(&address)?;
        let claim = self.claim_of(record)?;
        (!record.names.is_empty()).then(|| Record {
            names: record.names.clone(),
            addresses: self.definition.addresses(address).collect(),
            has_reverse: true,
            confined_to: self.confinement_of(record),
            claim,
            ..Record::default()
        })
    }

    /// `None` for an attached container that does not run.
    fn claim_of(&self, record: &EndpointRecord) -> Option<Claim> {
        if self.is_serving(record, service_recipient(&record.service_id)) || self.is_replica(record)
        {
            return Some(Claim::Serving);
        }
        let claim = if self.has_started(record) { Claim::Started } else { Claim::Vacant };
        (!record.service_id.is_empty()).then_some(claim)
    }

    /// Keeps reverse lookups of the network's addresses from upstream servers.
    fn subnets_record(&self) -> Option<Record> {
        let subnets = self.definition.all_gateways().map(|it| (it.network(), it.prefix_len()));
        let record = Record { subnets: subnets.collect(), ..Record::default() };
        self.peers.contains_key(&self.own).then_some(record)
    }

    fn confinement_of(&self, record: &EndpointRecord) -> Vec<String> {
        match self.named_service(&record.service_id) {
            Some(service) => service.confined_to.clone(),
            None if record.service_id.is_empty() => Vec::new(),
            // The tasks of a removed service serve for another moment, and may be a deployer's.
            None => record
                .names
                .first()
                .and_then(|name| stack::owner(name, None))
                .map(str::to_owned)
                .into_iter()
                .collect(),
        }
    }

    /// Whether a task runs and is wanted, healthy or not.
    pub(super) fn has_started(&self, record: &EndpointRecord) -> bool {
        match record.state() {
            State::Draining => false,
            _ if NodeNumber::of(record.node) == self.own => {
                self.locals.contains_key(&record.address.into())
            }
            State::Starting => record.has_started,
            State::Serving => true,
        }
    }

    /// The records of `SERVICE`, `tasks.SERVICE` and any names of slots. A virtual IP resolves even while its service has
    /// no task, so that clients can start first.
    fn service_records(&self, id: &str) -> Option<Vec<Record>> {
        let service = self.named_service(id)?;
        let addresses = |address: u32| self.definition.addresses(address.into());
        let tasks: Vec<IpAddr> =
            self.ready(id).iter().flat_map(|record| addresses(record.address)).collect();
        let own = match service.virtual_ip {
            0 => self.reachable(service).iter().flat_map(|it| addresses(it.address)).collect(),
            address => addresses(address).collect(),
        };
        let mut own = record_of("", service, own);
        if self.leaves_host_names_to_tasks(service) {
            own.names.retain(|name| *name == service.name || !service.slot_names.contains(name));
        }
        let records = [own, record_of("tasks.", service, tasks)];
        Some(records.into_iter().chain(slots_record(service)).collect())
    }

    /// Whether an alias that is also a host name would hide a task that has started, behind an address that leads nowhere.
    fn leaves_host_names_to_tasks(&self, service: &ServiceRecord) -> bool {
        has_host_name_as_alias(service)
            && self.reachable(service).is_empty()
            && self.network.endpoints_of(&service.id).any(|record| self.has_started(record))
    }

    /// The record of `peers.SERVICE`.
    fn peers_record(&self, id: &str) -> Option<Record> {
        let service = self.named_service(id)?;
        let started = self.network.endpoints_of(id).filter(|record| self.has_started(record));
        let addresses = started.flat_map(|record| self.definition.addresses(record.address.into()));
        Some(record_of("peers.", service, addresses.collect()))
    }

    /// A removed service has no name while its tasks stop.
    fn named_service(&self, id: &str) -> Option<&ServiceRecord> {
        self.network.services.get(id).filter(|service| !service.name.is_empty())
    }
}

/// `swarm deploy` makes a fixed host name an alias too, so that it resolves before the task starts.
pub(super) fn has_host_name_as_alias(service: &ServiceRecord) -> bool {
    service.aliases.iter().any(|alias| service.slot_names.contains(alias))
}

/// A record for the name and the aliases of a service, each after `prefix`.
fn record_of(prefix: &str, service: &ServiceRecord, addresses: Vec<IpAddr>) -> Record {
    let names = std::iter::once(&service.name).chain(&service.aliases);
    let names = names.map(|name| format!("{prefix}{name}")).collect();
    Record { names, addresses, confined_to: service.confined_to.clone(), ..Record::default() }
}

/// Keeps the host names of a service's slots from upstream servers while no task has them.
fn slots_record(service: &ServiceRecord) -> Option<Record> {
    // Other stacks trust a record's first name, so a deployer must not choose it.
    let names: Vec<_> =
        std::iter::once(&service.name).chain(&service.slot_names).cloned().collect();
    (names.len() > 1).then(|| Record {
        names,
        claim: Claim::Vacant,
        confined_to: service.confined_to.clone(),
        ..Record::default()
    })
}
