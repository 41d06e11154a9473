//! Adds the gossip to what a node knows without it: our leader's frames, or else its own tasks. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;
use swarm_gossip::{Endpoint, MemberName};
use swarm_overlay::published_mac;
use swarm_proto::endpoints::endpoint_record::State;
use swarm_proto::endpoints::{EndpointRecord, Peer, ServiceRecord};
use swarm_proto::id::NetworkId;
use swarm_proto::link;
use swarm_proto::network::UNNUMBERED;
use swarm_proto::v1::{EncryptionKey, Network, PortConfig};

use crate::own_tasks::service_record;
use crate::tables::{Table, Tables};

/// What the gossip says about the node's networks.
pub(crate) type Heard = BTreeMap<NetworkId, HeardNetwork>;

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct HeardNetwork {
    /// With their owners.
    pub(crate) endpoints: Vec<(MemberName, Endpoint)>,
    /// Whether all other members have been asked. Until then, a missing endpoint means nothing.
    pub(crate) is_complete: bool,
}

impl HeardNetwork {
    /// The tunnel ends of our nodes that have an endpoint.
    fn our_ends(&self) -> impl Iterator<Item = IpAddr> {
        self.endpoints.iter().filter(|(owner, _)| owner.is_ours()).map(|(_, it)| it.tunnel_end)
    }
}

/// An endpoint on another node, which has no number yet.
struct Remote {
    record: EndpointRecord,
    service: Option<ServiceRecord>,
    tunnel_end: IpAddr,
}

/// Tells the node's networks that the swarm is mixed, and gives them the keys for ESP.
pub(crate) fn introduce(mut tables: Tables, ipsec_keys: &[EncryptionKey]) -> Tables {
    if let Some(own) = tables.peers.get_mut(&tables.own_number) {
        own.is_mixed = true;
        own.ipsec_keys = ipsec_keys.to_vec();
    }
    tables
}

/// `before` is the previous result. Its nodes keep their numbers.
pub(crate) fn merge(tables: Tables, heard: &Heard, before: &Tables) -> Tables {
    let mut unheard = encrypted_ends(&tables, heard);
    unheard.extend(tables.peers.values().filter_map(tunnel_end));
    add_gossip(tables, heard, before, &unheard)
}

/// Our nodes to which the swarm's setting encrypts the link. The gossip has no keys, so what it says of such a node would
/// lead through a plain tunnel.
fn encrypted_ends(tables: &Tables, heard: &Heard) -> BTreeSet<IpAddr> {
    let Some(own) = tables.peers.get(&tables.own_number) else { return BTreeSet::new() };
    let known: BTreeMap<IpAddr, &Peer> =
        tables.peers.values().filter_map(|peer| Some((tunnel_end(peer)?, peer))).collect();
    let mut ends: BTreeSet<IpAddr> = heard.values().flat_map(HeardNetwork::our_ends).collect();
    ends.retain(|end| {
        // The gossip may name a new node before the leader does.
        let new = Peer { address: end.to_string(), link_version: link::VERSION, ..Peer::default() };
        own.encrypts_link_to(known.get(end).copied().unwrap_or(&new))
    });
    ends
}

/// Leaves out what our nodes at the `unheard` ends say.
fn add_gossip(
    mut tables: Tables,
    heard: &Heard,
    before: &Tables,
    unheard: &BTreeSet<IpAddr>,
) -> Tables {
    let is_from_leader = tables.is_numbered();
    let own = tables.peers.get(&tables.own_number);
    let own_end = own.and_then(tunnel_end);
    let has_esp = own.is_some_and(|own| !own.ipsec_keys.is_empty());
    let mut numbers = Numbers::new(&tables, before);
    let nothing = HeardNetwork::default();
    for (id, table) in &mut tables.networks {
        if table.definition.unshared_feature(has_esp).is_some() {
            continue;
        }
        let heard = heard.get(id).unwrap_or(&nothing);
        // A stock engine may have the address of a node of ours that is gone.
        let news = heard.endpoints.iter().filter(|(owner, endpoint)| {
            !(owner.is_ours() && unheard.contains(&endpoint.tunnel_end))
        });
        let earlier = before.networks.get(id).filter(|_| !heard.is_complete);
        let earlier = earlier.into_iter().flat_map(|earlier| kept(before, earlier, is_from_leader));
        let subnets = subnets(&table.definition);
        for remote in news.map(|(_, endpoint)| Remote::of(endpoint)).chain(earlier) {
            let address = remote.record.address;
            if table.endpoints.contains_key(&address)
                || Some(remote.tunnel_end) == own_end
                || !subnets.iter().any(|gateway| is_host_of(*gateway, address.into()))
            {
                continue;
            }
            let Some(node) = numbers.of(remote.tunnel_end) else { continue };
            table.endpoints.insert(address, EndpointRecord { node, ..remote.record });
            remote
                .service
                .filter(|_| !is_from_leader)
                .into_iter()
                .for_each(|it| add_service(table, it));
        }
    }
    if !is_from_leader {
        tables
            .networks
            .values_mut()
            .filter(|table| table.definition.is_ingress())
            .for_each(assign_ports);
        // As under our leader, the node has the ingress network only while a port is published.
        tables
            .networks
            .retain(|_, table| !table.definition.is_ingress() || !table.services.is_empty());
    }
    tables.peers.extend(numbers.given.into_iter().map(|(end, number)| {
        (number, Peer { number, address: end.to_string(), is_from_gossip: true, ..Peer::default() })
    }));
    tables
}

/// Lets our other nodes speak for themselves, while the leader's frames are not current. If such a node has found a
/// stock leader meanwhile, it no longer answers probes under its number, and its tasks would be suspended.
///
/// A node that publishes nothing keeps its records. It may run an older version. So does a node behind an encrypted link.
pub(crate) fn merge_outdated(mut tables: Tables, heard: &Heard, before: &Tables) -> Tables {
    let peers = tables.peers.clone();
    let own_number = tables.own_number;
    let unheard = encrypted_ends(&tables, heard);
    for (id, table) in &mut tables.networks {
        let ends = heard.get(id).into_iter().flat_map(HeardNetwork::our_ends);
        let ends: BTreeSet<IpAddr> = ends.filter(|end| !unheard.contains(end)).collect();
        let speaks =
            |node| peers.get(&node).and_then(tunnel_end).is_some_and(|end| ends.contains(&end));
        table.endpoints.retain(|_, record| record.node == own_number || !speaks(record.node));
    }
    add_gossip(tables, heard, before, &unheard)
}

impl Remote {
    fn of(endpoint: &Endpoint) -> Self {
        let listing = endpoint.listing.clone();
        let state = match &listing {
            None => State::Starting,
            Some(listing) if listing.is_disabled => State::Draining,
            Some(_) => State::Serving,
        };
        let service = listing.as_ref().and_then(|it| it.service.clone()).map(service_record);
        let ports =
            listing.iter().flat_map(|it| &it.service).flat_map(|service| &service.ports).map(
                |port| PortConfig {
                    protocol: port.protocol,
                    target_port: port.target,
                    published_port: port.published,
                    ..PortConfig::default()
                },
            );
        let record = EndpointRecord {
            ports: ports.collect(),
            address: endpoint.address.addr().into(),
            service_id: service.as_ref().map_or_default(|service| service.id.clone()),
            state: state.into(),
            names: listing
                .into_iter()
                .flat_map(|it| [it.name].into_iter().chain(it.aliases))
                .collect(),
            mac: number_of(endpoint.mac),
            ..EndpointRecord::default()
        };
        Self { record, service, tunnel_end: endpoint.tunnel_end }
    }
}

/// The earlier endpoints on other nodes, except those that our leader has sent and would send again.
fn kept<'a>(
    before: &'a Tables,
    table: &'a Table,
    has_leader: bool,
) -> impl Iterator<Item = Remote> {
    table.endpoints.values().filter_map(move |record| {
        let mac = match record.mac {
            0 if has_leader || record.node == before.own_number => {
                return None;
            }
            0 => number_of(published_mac(record.address.into()).0),
            mac => mac,
        };
        Some(Remote {
            record: EndpointRecord { mac, recipient: 0, ..record.clone() },
            service: table.services.get(&record.service_id).cloned(),
            tunnel_end: tunnel_end(before.peers.get(&record.node)?)?,
        })
    })
}

/// During an update, the service has the aliases of its old and its new tasks.
fn add_service(table: &mut Table, service: ServiceRecord) {
    let known = table.services.entry(service.id.clone().into()).or_insert_with(|| service.clone());
    known.aliases.extend(service.aliases);
    known.aliases.sort();
    known.aliases.dedup();
}

/// Gives each service on the ingress network the ports of its tasks. A port that has passed to another service belongs to
/// the one whose tasks serve.
fn assign_ports(table: &mut Table) {
    table.services.values_mut().for_each(|service| service.ports.clear());
    let mut records: Vec<_> = table.endpoints.values().collect();
    records.sort_by_key(|record| record.state() != State::Serving);
    let mut taken = BTreeSet::new();
    for record in records {
        let Some(service) = table.services.get_mut(&record.service_id) else { continue };
        let free = record.ports.iter().filter(|it| taken.insert((it.protocol, it.published_port)));
        service.ports.extend(free.cloned());
    }
}

/// The numbers that stand for nodes from gossip. They mean nothing to other nodes, and leaders give such high ones last.
struct Numbers {
    given: BTreeMap<IpAddr, u32>,
    earlier: BTreeMap<IpAddr, u32>,
    taken: BTreeSet<u32>,
    next: u32,
}

impl Numbers {
    fn new(tables: &Tables, before: &Tables) -> Self {
        let earlier = before
            .peers
            .values()
            .filter(|it| it.is_from_gossip && !tables.peers.contains_key(&it.number));
        let earlier = earlier.filter_map(|peer| Some((tunnel_end(peer)?, peer.number))).collect();
        let taken = tables.peers.keys().chain(before.peers.keys()).chain([&tables.own_number]);
        Self { given: BTreeMap::new(), earlier, taken: taken.copied().collect(), next: UNNUMBERED }
    }

    fn of(&mut self, end: IpAddr) -> Option<u32> {
        let number = self.given.get(&end).or(self.earlier.get(&end)).copied().or_else(|| {
            self.next = (1..self.next).rev().find(|number| !self.taken.contains(number))?;
            Some(self.next)
        })?;
        self.given.insert(end, number);
        Some(number)
    }
}

fn tunnel_end(peer: &Peer) -> Option<IpAddr> {
    peer.address.parse().ok()
}

fn number_of([a, b, c, d, e, f]: [u8; 6]) -> u64 {
    u64::from_be_bytes([0, 0, a, b, c, d, e, f])
}

/// The network's gateways, with the prefixes of their subnets.
fn subnets(network: &Network) -> Vec<Ipv4Net> {
    let configs = network.ipam.iter().flat_map(|ipam| &ipam.configs);
    let subnets = configs.filter_map(|config| {
        let subnet: Ipv4Net = config.subnet.parse().ok()?;
        Ipv4Net::new(config.gateway.parse().ok()?, subnet.prefix_len()).ok()
    });
    subnets.collect()
}

fn is_host_of(gateway: Ipv4Net, address: Ipv4Addr) -> bool {
    gateway.contains(&address) && address != gateway.addr()
}
