//! The records of one overlay network, and their encoded updates.

use std::collections::{BTreeMap, BTreeSet};

use prost::bytes::Bytes;
use swarm_proto::endpoints::endpoint_record::State;
use swarm_proto::endpoints::{EndpointRecord, Frame, NetworkUpdate, ServiceRecord};
use swarm_proto::id::{NodeId, ServiceId, TaskId};
use swarm_proto::v1::Network;

use super::journal::Journal;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Service(ServiceId),
    Endpoint(u32),
}

/// By address and task. Two tasks have the same address if it is reused within one round, or is their service's fixed one.
type Endpoints = BTreeMap<(u32, TaskId), EndpointRecord>;

/// One network's records.
#[derive(Debug)]
pub(super) struct NetworkTable {
    definition: Network,
    services: BTreeMap<ServiceId, ServiceRecord>,
    endpoints: Endpoints,
    /// The number of endpoints of each node and service that has any.
    by_node: BTreeMap<NodeId, usize>,
    by_service: BTreeMap<ServiceId, usize>,
    journal: Journal<Key>,
}

impl NetworkTable {
    pub(super) fn new(sequence: u64, definition: &Network) -> Self {
        Self {
            definition: definition.clone(),
            services: BTreeMap::new(),
            endpoints: BTreeMap::new(),
            by_node: BTreeMap::new(),
            by_service: BTreeMap::new(),
            journal: Journal::new(sequence),
        }
    }

    pub(super) fn definition(&self) -> &Network {
        &self.definition
    }

    pub(super) fn is_empty(&self) -> bool {
        self.services.is_empty() && self.endpoints.is_empty()
    }

    /// The nodes that have endpoints here.
    pub(super) fn members(&self) -> impl Iterator<Item = &NodeId> {
        self.by_node.keys()
    }

    pub(super) fn has_member(&self, node_id: &str) -> bool {
        self.by_node.contains_key(node_id)
    }

    pub(super) fn has_endpoints_of(&self, service_id: &str) -> bool {
        self.by_service.contains_key(service_id)
    }

    pub(super) fn service(&self, id: &str) -> Option<&ServiceRecord> {
        self.services.get(id)
    }

    /// Replaces the definition. Returns whether it changed.
    pub(super) fn define(&mut self, sequence: u64, definition: &Network) -> bool {
        let is_changed = self.definition != *definition;
        if is_changed {
            self.definition = definition.clone();
            self.journal = Journal::new(sequence);
        }
        is_changed
    }

    /// Adds, replaces or removes a service's record.
    pub(super) fn set_service(
        &mut self,
        sequence: u64,
        id: &ServiceId,
        new: Option<ServiceRecord>,
    ) {
        match new {
            Some(record) => self.services.insert(id.clone(), record),
            None => self.services.remove(id),
        };
        self.record(sequence, Key::Service(id.clone()));
    }

    /// Adds, replaces or removes an endpoint of a task on this node. Returns whether anything changed.
    pub(super) fn set_endpoint(
        &mut self,
        sequence: u64,
        node_id: &NodeId,
        key: (u32, TaskId),
        new: Option<EndpointRecord>,
    ) -> bool {
        if self.endpoints.get(&key) == new.as_ref() {
            return false;
        }
        let address = key.0;
        let old = match new {
            Some(record) => {
                *self.by_node.entry(node_id.clone()).or_default() += 1;
                *self.by_service.entry(record.service_id.as_str().into()).or_default() += 1;
                self.endpoints.insert(key, record)
            }
            None => self.endpoints.remove(&key),
        };
        if let Some(old) = old {
            count_down(&mut self.by_node, node_id);
            count_down(&mut self.by_service, &old.service_id.into());
        }
        self.record(sequence, Key::Endpoint(address));
        true
    }

    fn record(&mut self, sequence: u64, key: Key) {
        self.journal.record(sequence, key, self.services.len() + self.endpoints.len());
    }

    /// The encoded changes since the round `known`, or the whole network.
    pub(super) fn update(&mut self, known: Option<u64>) -> Option<Bytes> {
        let Self { definition, services, endpoints, journal, .. } = self;
        journal.update(known, |keys| {
            let mut update = NetworkUpdate { id: definition.id.clone(), ..Default::default() };
            if keys.is_none() {
                let addresses: BTreeSet<u32> = endpoints.keys().map(|key| key.0).collect();
                let visible = addresses.into_iter().filter_map(|address| at(endpoints, address));
                update.definition = Some(definition.clone());
                update.services = services.values().cloned().collect();
                update.endpoints = visible.cloned().collect();
            }
            for key in keys.into_iter().flatten() {
                match key {
                    Key::Service(id) => match services.get(id) {
                        Some(record) => update.services.push(record.clone()),
                        None => update.removed_services.push(id.to_string()),
                    },
                    Key::Endpoint(address) => match at(endpoints, *address) {
                        Some(record) => update.endpoints.push(record.clone()),
                        None => update.removed_endpoints.push(*address),
                    },
                }
            }
            Frame { networks: vec![update], ..Frame::default() }
        })
    }
}

/// The endpoint with this address. Of several, one that drains gives way when its successor starts.
fn at(endpoints: &Endpoints, address: u32) -> Option<&EndpointRecord> {
    let from = endpoints.range((address, TaskId::default())..);
    let same = from.take_while(|(key, _)| key.0 == address).map(|(_, record)| record);
    same.min_by_key(|record| match record.state() {
        State::Serving => 0,
        State::Starting if record.has_started => 1,
        State::Draining => 2,
        State::Starting => 3,
    })
}

fn count_down<K: Ord>(counts: &mut BTreeMap<K, usize>, key: &K) {
    match counts.get_mut(key) {
        Some(count) if *count > 1 => *count -= 1,
        _ => drop(counts.remove(key)),
    }
}
