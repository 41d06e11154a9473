//! The backends of virtual IPs and of published ports.
//!
//! A service without backends leads to the router itself, which refuses the connection at once.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use swarm_network::conntrack::Flow;
use swarm_proto::endpoints::{EndpointRecord, ServiceRecord};

use super::Plan;
use super::entry::{Entries, Key, PlanEntry, Value};
use super::ingress::{HostLink, Port, UDP};
use super::sets::{BACKENDS, Field, PORT_BACKENDS, PORT_SIZES, SIZES, Set, encode};
use crate::definition::Definition;
use crate::node_number::NodeNumber;

/// The packet rules can choose among two to the power of this many backends. A service's other tasks get no connections.
pub(super) const INDEX_BITS_MAX: u32 = 16;

impl Plan<'_> {
    pub(super) fn service_entries(&self, id: &str) -> Vec<PlanEntry> {
        let Some(service) = self.network.services.get(id) else { return Vec::new() };
        let of_family = |is_ipv6| {
            if self.definition.is_ingress {
                self.published_ports(service, &self.running(id), is_ipv6)
            } else {
                let mut entries = self.virtual_ip(service, &self.reachable(service), is_ipv6);
                entries.extend(self.ways_back(service, is_ipv6));
                entries
            }
        };
        self.definition.families().flat_map(of_family).collect()
    }

    fn virtual_ip(
        &self,
        service: &ServiceRecord,
        serving: &[&EndpointRecord],
        is_ipv6: bool,
    ) -> Vec<PlanEntry> {
        if service.virtual_ip == 0 {
            return Vec::new();
        }
        let field =
            |address| Field::Address(self.definition.address(Ipv4Addr::from(address), is_ipv6));
        let backends = serving.iter().map(|record| vec![field(record.address)]).collect();
        let refusal = vec![Field::Address(router_address(self.definition, is_ipv6))];
        let sets = [SIZES.of(is_ipv6), BACKENDS.of(is_ipv6)];
        balance(sets, &[field(service.virtual_ip)], backends, refusal)
    }

    /// During an update, a port leads only to the tasks that were started with it, each with its own target port.
    fn published_ports(
        &self,
        service: &ServiceRecord,
        running: &[&EndpointRecord],
        is_ipv6: bool,
    ) -> Vec<PlanEntry> {
        // A port without tasks needs an entry too, so that the router refuses its connections at once.
        let private = Port::on_loopback(&service.loopback_ports);
        let ports = Port::published(&service.ports).chain(private.clone());
        let mut backends: BTreeMap<Port, Vec<(&EndpointRecord, u16)>> =
            ports.map(|(port, _)| (port, Vec::new())).collect();
        for &record in running {
            // What a task serves on a loopback address stays private when an update makes that number public.
            let mut own_private = Port::on_loopback(&record.loopback_ports);
            own_private.retain(|port, _| private.contains_key(port));
            for (port, target) in Port::published(&record.ports).chain(own_private) {
                if let Some(list) = backends.get_mut(&port) {
                    list.extend(self.backend_port(record, port, target).map(|port| (record, port)));
                }
            }
        }
        let fields = |(record, target): (&EndpointRecord, u16)| {
            vec![
                Field::Address(self.definition.address(record.address.into(), is_ipv6)),
                Field::Port(target),
            ]
        };
        let sets = [PORT_SIZES.of(is_ipv6), PORT_BACKENDS.of(is_ipv6)];
        let entries = backends.into_iter().flat_map(|(port, mut backends)| {
            // Ports may have different tasks, so silent nodes are left out for each port separately. Otherwise a port
            // could lose its last backend because another port still has one.
            self.suspended.keep_reachable(&mut backends, |(record, _)| record.node);
            // A node with an HTTP proxy uses no other. That saves a trip, and its clients don't notice the loss of another node.
            let is_own_proxy = |(record, _): &(&EndpointRecord, u16)| {
                record.is_proxy && NodeNumber::of(record.node) == self.own
            };
            if backends.iter().any(is_own_proxy) {
                backends.retain(is_own_proxy);
            }
            let backends = backends.into_iter().map(fields).collect();
            let router = router_address(self.definition, is_ipv6);
            let refusal = vec![Field::Address(router), Field::Port(port.number)];
            balance(sets, &port.fields(), backends, refusal)
        });
        entries.collect()
    }
}

/// An address that the router has on every node.
pub(crate) fn router_address(definition: &Definition, is_ipv6: bool) -> IpAddr {
    if definition.is_ingress {
        HostLink::of(is_ipv6).router.addr()
    } else {
        definition.gateway(is_ipv6)
    }
}

fn balance(
    [sizes, by_index]: [Set; 2],
    frontend: &[Field],
    mut backends: Vec<Vec<Field>>,
    refusal: Vec<Field>,
) -> Vec<PlanEntry> {
    backends.truncate(1 << INDEX_BITS_MAX);
    if backends.is_empty() {
        backends.push(refusal);
    }
    let bits = backends.len().next_power_of_two().ilog2();
    let backends = backends.iter().zip(0..).map(|(backend, index)| {
        by_index.element(&[frontend, &[Field::Mark(index)]].concat(), backend)
    });
    backends.chain([sizes.element(frontend, &[Field::Mark(bits)])]).collect()
}

/// The backends that a change takes from virtual IPs and from UDP ports: pairs of a frontend and a backend.
#[derive(Debug)]
pub(crate) struct LostBackends(BTreeSet<(Vec<u8>, Vec<u8>)>);

impl LostBackends {
    pub(crate) fn between(old: &Entries, new: &Entries, definition: &Definition) -> Self {
        // No flow leads to the router itself. Looking for flows takes milliseconds, even if there are none.
        let router = |is_ipv6| encode(&[Field::Address(router_address(definition, is_ipv6))]);
        let is_router = |set: Set, backend: &[u8]| backend.starts_with(&router(set.is_ipv6));
        let kept: BTreeSet<_> = udp_backends(new).collect();
        let lost = udp_backends(old).filter(|it| !kept.contains(it) && !is_router(it.0, it.2));
        Self(lost.map(|(_, frontend, backend)| (frontend.to_vec(), backend.to_vec())).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn ipv4_addresses(&self) -> BTreeSet<Ipv4Addr> {
        // An IPv4 address with a port is shorter than an IPv6 address.
        let ipv4 = self.0.iter().filter(|(_, backend)| backend.len() < size_of::<Ipv6Addr>());
        ipv4.filter_map(|(_, backend)| Some(Ipv4Addr::from(*backend.first_chunk::<4>()?))).collect()
    }

    /// Whether a UDP flow leads to one of them.
    pub(crate) fn contains(
        &self,
        Flow { destination, backend, .. }: Flow,
        is_ingress: bool,
    ) -> bool {
        let address = Field::Address(backend.ip());
        self.0.contains(&if is_ingress {
            (
                encode(&Port { protocol: UDP, number: destination.port() }.fields()),
                encode(&[address, Field::Port(backend.port())]),
            )
        } else {
            (encode(&[Field::Address(destination.ip())]), encode(&[address]))
        })
    }
}

fn udp_backends(entries: &Entries) -> impl Iterator<Item = (Set, &[u8], &[u8])> {
    entries.iter().filter_map(|entry| {
        let (Key::Element(set, key), Value::Bytes(backend)) = entry else { return None };
        let (frontend, _index) = key.split_last_chunk::<4>()?;
        let is_udp_port = *set.shape == PORT_BACKENDS && frontend.first() == Some(&UDP);
        (is_udp_port || *set.shape == BACKENDS).then_some((*set, frontend, backend.as_slice()))
    })
}
