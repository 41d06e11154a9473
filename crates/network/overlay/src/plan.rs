//! Decides what the kernel and the DNS server must hold for each part of a network. Pure.

mod balancing;
pub(crate) mod entry;
pub(crate) mod esp;
mod holders;
mod http;
mod ingress;
mod members;
mod mixed_ingress;
mod names;
mod primaries;
mod recipients;
pub(crate) mod ruleset;
pub(crate) mod senders;
pub(crate) mod sets;
mod starting;
#[cfg(test)]
pub(crate) mod tests;
mod tunnels;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use swarm_proto::endpoints::endpoint_record::State;
use swarm_proto::endpoints::{EndpointRecord, Peer};

use crate::definition::Definition;
use crate::links::Ways;
use crate::local::{Local, Locals, service_recipient};
use crate::node_number::NodeNumber;
use crate::suspensions::Suspended;
use crate::view::{NetworkView, Part};
pub(crate) use balancing::{LostBackends, router_address};
use entry::{Key, PlanEntry, Value};
pub(crate) use holders::Holders;
pub(crate) use ingress::{HostLink, HostPort, Port, answering_ports};
pub(crate) use members::Members;
pub(crate) use primaries::Primaries;
pub use recipients::published_mac;
use sets::{Field, HAIRPINS};

/// The name of a router's VXLAN device. The devices for further subnets add a number.
pub(crate) const TUNNEL: &str = "tunnel";

/// The name of the VXLAN device that leads through WireGuard, in a router whose [`TUNNEL`] is plain.
pub(crate) const WIREGUARD_TUNNEL: &str = "tunnel_wg";

/// How the names of the VXLAN devices begin whose packets ESP protects.
pub(crate) const ESP_TUNNEL: &str = "tunnel_esp";

/// Everything that the plan for a network depends on.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Plan<'a> {
    pub(crate) own: NodeNumber,
    pub(crate) peers: &'a BTreeMap<NodeNumber, Peer>,
    pub(crate) definition: &'a Definition,
    pub(crate) network: &'a NetworkView,
    pub(crate) locals: &'a Locals,
    pub(crate) suspended: Suspended<'a>,
    pub(crate) ways: Ways<'a>,
    /// The MTUs of the plain links that are narrow.
    pub(crate) narrow: &'a BTreeMap<NodeNumber, u32>,
}

impl<'a> Plan<'a> {
    /// All parts of the network.
    pub(crate) fn parts(&self) -> BTreeSet<Part> {
        let second = self.locals.values().flat_map(|local| &local.routing.second_addresses);
        let addresses = self.network.endpoints.keys().chain(self.locals.keys()).chain(second);
        let balancers = self.peers.keys().filter_map(|number| self.balancer(*number));
        let services = self.network.services.keys().flat_map(|id| Part::of_service(id));
        let peers = self.peers.keys().copied().map(Part::Peer);
        addresses
            .copied()
            .chain(balancers)
            .map(Part::Endpoint)
            .chain(services)
            .chain(peers)
            .collect()
    }

    /// What the router holds for a part. Nothing if the part is gone.
    pub(crate) fn entries(&self, part: &Part) -> Vec<PlanEntry> {
        match part {
            Part::Peer(number) => self
                .peer_entries(*number)
                .into_iter()
                .chain(self.balancer_entries(*number))
                .collect(),
            Part::Endpoint(address) => {
                [self.endpoint_entries(*address), self.http_entries(*address)].concat()
            }
            Part::Service(id) => self.service_entries(id),
            Part::StartedTasks(_) => Vec::new(),
        }
    }

    /// Whether the network's packets may go to this other node. Any node may receive a packet for an ingress port.
    pub(crate) fn needs(&self, number: NodeNumber) -> bool {
        let has_ingress = self.definition.is_ingress && !self.is_from_gossip(number);
        number != self.own && (has_ingress || self.network.has_endpoints_on(number))
    }

    fn is_from_gossip(&self, number: NodeNumber) -> bool {
        self.peers.get(&number).is_some_and(|peer| peer.is_from_gossip)
    }

    /// If the managers have given the address of a container here to another node, their word counts.
    fn endpoint_entries(&self, address: Ipv4Addr) -> Vec<PlanEntry> {
        let record = self.network.endpoints.get(&address);
        match (record, self.locals.get(&address)) {
            (Some(record), _) if NodeNumber::of(record.node) != self.own => {
                self.remote_entries(record).into_iter().chain(self.source_entry(record)).collect()
            }
            (_, Some(local)) => {
                let addresses = self.definition.addresses(address);
                let entries = addresses.flat_map(|ip| self.local_entries(ip, local, record));
                let mixed = record.into_iter().flat_map(|record| {
                    self.redirects(record).into_iter().chain(self.source_entry(record))
                });
                entries.chain(self.acceptances(local, record)).chain(mixed).collect()
            }
            (Some(_), None) => Vec::new(),
            (None, None) => {
                let holder = self
                    .locals
                    .values()
                    .find(|local| local.routing.second_addresses.contains(&address));
                match holder {
                    Some(local) => route_to(address.into(), local).into(),
                    None => self.balancer_route(address).into_iter().collect(),
                }
            }
        }
    }

    fn local_entries(
        &self,
        ip: IpAddr,
        local: &Local,
        record: Option<&EndpointRecord>,
    ) -> Vec<PlanEntry> {
        let mut entries = route_to(ip, local).to_vec();
        if self.definition.is_ingress {
            entries.extend(ingress::task(ip, local, record));
        } else {
            let pair = [Field::Address(ip), Field::Address(ip)];
            entries.push(HAIRPINS.of(ip.is_ipv6()).element(&pair, &[]));
        }
        entries
    }

    /// The endpoints of a service that get new connections, by address.
    pub(crate) fn serving(&self, service: &str) -> Vec<&'a EndpointRecord> {
        let mut serving = self.running(service);
        if !service.is_empty() {
            self.suspended.keep_reachable(&mut serving, |record| record.node);
        }
        serving
    }

    /// Like [`Plan::serving`], with those on silent nodes.
    fn running(&self, service: &str) -> Vec<&'a EndpointRecord> {
        let recipient = service_recipient(service);
        self.network
            .endpoints_of(service)
            .filter(|record| self.is_serving(record, recipient))
            .collect()
    }

    /// The node knows its own containers better than the managers do, whom it may be unable to reach.
    fn is_serving(&self, record: &EndpointRecord, recipient: Option<u64>) -> bool {
        if NodeNumber::of(record.node) != self.own {
            return record.state() == State::Serving && !self.suspended.has_ended(record);
        }
        let local =
            self.locals.get(&record.address.into()).filter(|local| local.is_meant_by(recipient));
        local.is_some_and(|local| match record.state() {
            State::Starting => local.is_ready == Some(true),
            State::Serving => local.is_ready != Some(false),
            State::Draining => false,
        })
    }
}

/// The entries that lead to an address of a container on this node.
fn route_to(ip: IpAddr, local: &Local) -> [PlanEntry; 2] {
    let link = &local.attachment.host_interface;
    [
        (Key::Neighbour(link.clone(), ip), Value::Mac(local.attachment.mac)),
        (Key::Route(ip), Value::Hop(link.clone(), None)),
    ]
}
