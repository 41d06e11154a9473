//! What the managers have said: the nodes, and the services and endpoints of each network. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use swarm_proto::endpoints::{EndpointRecord, Frame, NetworkUpdate, Peer, ServiceRecord};
use swarm_proto::id::{NetworkId, ServiceId};
use swarm_proto::v1::{EncryptionKey, Network};

use crate::node_number::NodeNumber;

/// The result of all frames so far.
#[derive(Debug, Default)]
pub(crate) struct OverlayView {
    pub(crate) own: NodeNumber,
    pub(crate) vxlan_port: u16,
    pub(crate) peers: BTreeMap<NodeNumber, Peer>,
    /// Increases whenever one of the fields above may have changed.
    pub(crate) peers_version: u64,
    pub(crate) networks: BTreeMap<NetworkId, NetworkView>,
}

#[derive(Debug, Default)]
pub(crate) struct NetworkView {
    pub(crate) definition: Arc<Network>,
    /// The managers no longer send it. It stays until its last container on this node has ended.
    pub(crate) is_retired: bool,
    pub(crate) services: BTreeMap<ServiceId, ServiceRecord>,
    pub(crate) endpoints: BTreeMap<Ipv4Addr, EndpointRecord>,
    by_service: BTreeSet<(ServiceId, Ipv4Addr)>,
    by_node: BTreeSet<(NodeNumber, Ipv4Addr)>,
}

/// A part of a network whose entries and records are planned together.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    Peer(NodeNumber),
    Endpoint(Ipv4Addr),
    Service(ServiceId),
    /// The record of `peers.SERVICE`.
    StartedTasks(ServiceId),
}

impl Part {
    pub(crate) fn of_service(id: &str) -> [Self; 2] {
        [Self::Service(id.into()), Self::StartedTasks(id.into())]
    }
}

/// What must be planned again on one network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Outdated {
    Parts(BTreeSet<Part>),
    All,
}

/// What must be planned again, by the ID of the network.
#[derive(Debug, Default)]
pub(crate) struct Changes(pub(crate) BTreeMap<NetworkId, Outdated>);

impl Changes {
    pub(crate) fn add(&mut self, network: &str, parts: impl IntoIterator<Item = Part>) {
        let outdated = self.0.entry(network.into());
        if let Outdated::Parts(known) = outdated.or_insert(Outdated::Parts(BTreeSet::new())) {
            known.extend(parts);
        }
    }

    pub(crate) fn add_all(&mut self, network: &str) {
        self.0.insert(network.into(), Outdated::All);
    }
}

impl OverlayView {
    pub(crate) fn apply(&mut self, frame: Frame) -> Changes {
        let mut changes = Changes::default();
        let own_before = self.own_settings();
        let balancers = self.changed_balancers(&frame);
        let changed_peers = self.apply_peers(&frame);
        for (id, network) in &mut self.networks {
            if frame.is_snapshot || frame.removed_networks.iter().any(|it| it == id) {
                network.is_retired = true;
                changes.add(id, []);
            }
        }
        for update in frame.networks.into_iter().filter(|update| is_valid_id(&update.id)) {
            self.apply_update(update, &mut changes);
        }
        let is_all = frame.is_snapshot || self.own_settings() != own_before;
        self.peers_version += u64::from(is_all || !changed_peers.is_empty());
        for (id, network) in &self.networks {
            if is_all {
                changes.add_all(id);
                continue;
            }
            if network.definition.is_ingress() && !balancers.is_empty() {
                changes.add(id, balancers.iter().copied().map(Part::Endpoint));
            }
        }
        changed_peers.into_iter().for_each(|node| self.outdate_link(node, &mut changes));
        changes
    }

    /// Adds the parts that depend on the link to a node.
    pub(crate) fn outdate_link(&self, node: NodeNumber, changes: &mut Changes) {
        let balancer = self.peers.get(&node).map(|peer| peer.ingress_address).filter(|it| *it != 0);
        for (id, network) in &self.networks {
            let balancer = balancer.filter(|_| network.definition.is_ingress());
            let addresses = network.endpoints_on(node).map(|it| it.address).chain(balancer);
            changes
                .add(id, addresses.map(|it| Part::Endpoint(it.into())).chain([Part::Peer(node)]));
        }
    }

    /// Whether a network that does not ask for encryption reaches another node.
    pub(crate) fn is_in_use(&self, node: NodeNumber) -> bool {
        let mut networks = self.networks.values();
        networks.any(|network| !network.definition.is_encrypted() && network.reaches(node))
    }

    /// Frames that lead from nothing to this view.
    pub(crate) fn frames(&self) -> [Frame; 2] {
        let update = |(id, network): (&NetworkId, &NetworkView)| NetworkUpdate {
            id: id.to_string(),
            definition: Some(Network::clone(&network.definition)),
            services: network.services.values().cloned().collect(),
            endpoints: network.endpoints.values().cloned().collect(),
            ..NetworkUpdate::default()
        };
        let snapshot = Frame {
            is_snapshot: true,
            networks: self.networks.iter().map(update).collect(),
            peers: self.peers.values().cloned().collect(),
            own_number: self.own.0.into(),
            vxlan_port: self.vxlan_port.into(),
            ..Frame::default()
        };
        let retired = self.networks.iter().filter(|(_, network)| network.is_retired);
        let removed_networks = retired.map(|(id, _)| id.to_string()).collect();
        [snapshot, Frame { removed_networks, ..Frame::default() }]
    }

    /// Whether only Docker's gossip has named a node. Such a node may be a stock engine, which answers no probes.
    pub(crate) fn is_from_gossip(&self, node: NodeNumber) -> bool {
        self.peers.get(&node).is_some_and(|peer| peer.is_from_gossip)
    }

    /// Whether the swarm has a stock engine.
    pub(crate) fn is_mixed(&self) -> bool {
        self.peers.get(&self.own).is_some_and(|own| own.is_mixed)
    }

    /// The keys for ESP, oldest first. There are none unless the swarm is mixed and the kernel has ESP.
    pub(crate) fn ipsec_keys(&self) -> &[EncryptionKey] {
        self.peers.get(&self.own).map_or(&[], |own| &own.ipsec_keys)
    }

    /// What all parts of all networks depend on.
    fn own_settings(&self) -> impl PartialEq + use<> {
        let own = self
            .peers
            .get(&self.own)
            .map(|own| (own.address.clone(), own.ingress_address, own.is_mixed));
        (self.own, self.vxlan_port, own, self.ipsec_keys().is_empty())
    }

    /// The old and the new addresses on the ingress network of the nodes that a frame changes.
    fn changed_balancers(&self, frame: &Frame) -> Vec<Ipv4Addr> {
        let numbers = frame.peers.iter().map(|peer| &peer.number).chain(&frame.removed_peers);
        let old = numbers.filter_map(|number| self.peers.get(&NodeNumber::of(*number)));
        let addresses = old.chain(&frame.peers).map(|peer| peer.ingress_address);
        addresses.filter(|address| *address != 0).map(Ipv4Addr::from).collect()
    }

    fn apply_peers(&mut self, frame: &Frame) -> Vec<NodeNumber> {
        if frame.own_number != 0 {
            self.own = NodeNumber::of(frame.own_number);
        }
        if let Ok(port @ 1..) = frame.vxlan_port.try_into() {
            self.vxlan_port = port;
        }
        if frame.is_snapshot {
            self.peers.clear();
        }
        let mut changed: Vec<_> = frame.removed_peers.iter().copied().map(NodeNumber::of).collect();
        for number in &changed {
            self.peers.remove(number);
        }
        for peer in &frame.peers {
            let number = NodeNumber::of(peer.number);
            self.peers.insert(number, peer.clone());
            changed.push(number);
        }
        changed
    }

    fn apply_update(&mut self, update: NetworkUpdate, changes: &mut Changes) {
        let id = update.id;
        if let Some(definition) = update.definition.map(Arc::new) {
            self.networks
                .insert(id.clone().into(), NetworkView { definition, ..NetworkView::default() });
            changes.add_all(&id);
        }
        let Some(network) = self.networks.get_mut(&id) else { return };
        let mut parts = Vec::new();
        for service in update.removed_services {
            network.services.remove(&service);
            parts.extend(network.endpoint_parts(&service));
            parts.extend(Part::of_service(&service));
        }
        for address in update.removed_endpoints {
            parts.extend(network.remove_endpoint(address.into()));
        }
        for service in update.services {
            parts.extend(Part::of_service(&service.id));
            // The names of a service's tasks are confined like its own.
            let old = network.services.get(&service.id);
            if old.is_none_or(|old| {
                old.name != service.name || old.confined_to != service.confined_to
            }) {
                parts.extend(network.endpoint_parts(&service.id));
            }
            network.services.insert(service.id.as_str().into(), service);
        }
        for endpoint in update.endpoints {
            let address = endpoint.address.into();
            parts.extend(network.remove_endpoint(address));
            network.by_service.insert((endpoint.service_id.as_str().into(), address));
            network.by_node.insert((NodeNumber::of(endpoint.node), address));
            network.endpoints.insert(address, endpoint);
            parts.extend(network.parts_of(address));
        }
        changes.add(&id, parts);
    }
}

impl NetworkView {
    /// The endpoints of a service, by address. Attached containers have an empty service ID.
    pub(crate) fn endpoints_of(&self, service: &str) -> impl Iterator<Item = &EndpointRecord> {
        let bound = |address| (ServiceId::from(service), address);
        let keys = self.by_service.range(bound(Ipv4Addr::UNSPECIFIED)..=bound(Ipv4Addr::BROADCAST));
        keys.filter_map(|(_, address)| self.endpoints.get(address))
    }

    fn endpoint_parts(&self, service: &str) -> impl Iterator<Item = Part> {
        self.endpoints_of(service).map(|record| Part::Endpoint(record.address.into()))
    }

    /// The endpoints of a node, by address.
    pub(crate) fn endpoints_on(&self, node: NodeNumber) -> impl Iterator<Item = &EndpointRecord> {
        let all = (node, Ipv4Addr::UNSPECIFIED)..=(node, Ipv4Addr::BROADCAST);
        self.by_node.range(all).filter_map(|(_, address)| self.endpoints.get(address))
    }

    /// The lowest node from this number on that has an endpoint.
    pub(crate) fn first_node_from(&self, node: NodeNumber) -> Option<NodeNumber> {
        self.by_node.range((node, Ipv4Addr::UNSPECIFIED)..).next().map(|(node, _)| *node)
    }

    pub(crate) fn has_endpoints_on(&self, node: NodeNumber) -> bool {
        self.endpoints_on(node).next().is_some()
    }

    /// Whether the network's packets may go to a node of ours. Any node may receive a packet for an ingress port.
    pub(crate) fn reaches(&self, node: NodeNumber) -> bool {
        self.definition.is_ingress() || self.has_endpoints_on(node)
    }

    /// The parts that depend on the endpoint with this address. [`crate::plan::Members`] adds those of its service.
    pub(crate) fn parts_of(&self, address: Ipv4Addr) -> Vec<Part> {
        let node = self.endpoints.get(&address).map(|it| Part::Peer(NodeNumber::of(it.node)));
        node.into_iter().chain([Part::Endpoint(address)]).collect()
    }

    fn remove_endpoint(&mut self, address: Ipv4Addr) -> Vec<Part> {
        let parts = self.parts_of(address);
        if let Some(endpoint) = self.endpoints.remove(&address) {
            self.by_node.remove(&(NodeNumber::of(endpoint.node), address));
            self.by_service.remove(&(endpoint.service_id.into(), address));
        }
        parts
    }
}

/// An ID becomes the name of a directory.
pub(crate) fn is_valid_id(id: &str) -> bool {
    (1..=64).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_alphanumeric())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(number: u32, address: &str) -> Peer {
        Peer { number, address: address.into(), ..Peer::default() }
    }

    fn endpoint(address: u32, service: &str, node: u32) -> EndpointRecord {
        EndpointRecord { address, service_id: service.into(), node, ..EndpointRecord::default() }
    }

    fn with_endpoints(id: &str, endpoints: Vec<EndpointRecord>) -> NetworkUpdate {
        NetworkUpdate { id: id.into(), endpoints, ..NetworkUpdate::default() }
    }

    fn frame_of(update: NetworkUpdate) -> Frame {
        Frame { networks: vec![update], ..Frame::default() }
    }

    /// The view of node 1. On the network `net`, the service `web` has the address 7 on node 2.
    fn view() -> OverlayView {
        let update = with_endpoints("net", vec![endpoint(7, "web", 2)]);
        let mut view = OverlayView::default();
        view.apply(Frame {
            is_snapshot: true,
            own_number: 1,
            vxlan_port: 4789,
            peers: vec![peer(1, "192.0.2.1"), peer(2, "192.0.2.2")],
            ..frame_of(NetworkUpdate { definition: Some(Network::default()), ..update })
        });
        view
    }

    #[test]
    fn a_frame_outdates_only_what_depends_on_it() {
        let parts = |parts: &[Part]| Some(Outdated::Parts(parts.iter().cloned().collect()));
        let address = || Part::Endpoint(7.into());
        let node = |number| Part::Peer(NodeNumber(number));
        let with_peer = |peer| Frame { peers: vec![peer], ..Frame::default() };
        let removal = NetworkUpdate { removed_endpoints: vec![7], ..with_endpoints("net", vec![]) };
        for (frame, expect) in [
            (Frame::default(), None),
            (Frame { vxlan_port: 4789, ..Frame::default() }, None),
            (Frame { vxlan_port: 70_000, ..Frame::default() }, None),
            (Frame { vxlan_port: 4790, ..Frame::default() }, Some(Outdated::All)),
            (with_peer(peer(1, "192.0.2.9")), Some(Outdated::All)),
            (with_peer(peer(2, "192.0.2.9")), parts(&[node(2), address()])),
            (with_peer(peer(3, "192.0.2.3")), parts(&[node(3)])),
            (Frame { removed_peers: vec![2], ..Frame::default() }, parts(&[node(2), address()])),
            (frame_of(removal), parts(&[node(2), address()])),
            (
                frame_of(with_endpoints("net", vec![endpoint(7, "db", 3)])),
                parts(&[node(2), node(3), address()]),
            ),
            (frame_of(with_endpoints("unknown", vec![endpoint(7, "db", 3)])), None),
        ] {
            let mut changes = view().apply(frame.clone()).0;
            assert_eq!(changes.remove("net"), expect, "{frame:?}");
            assert!(changes.is_empty(), "{frame:?}");
        }
    }

    #[test]
    fn a_reused_address_leaves_its_former_service_and_node() {
        let mut view = view();
        view.apply(frame_of(with_endpoints("net", vec![endpoint(7, "db", 4)])));
        let network = &view.networks["net"];
        assert_eq!(network.endpoints_of("web").count(), 0);
        assert_eq!(network.endpoints_of("db").count(), 1);
        assert!(!network.has_endpoints_on(NodeNumber(2)));
        for (from, expect) in [(0, Some(4)), (4, Some(4)), (5, None)] {
            assert_eq!(network.first_node_from(NodeNumber(from)), expect.map(NodeNumber));
        }
    }

    #[test]
    fn a_network_that_the_managers_drop_is_retired_with_its_endpoints() {
        for (frame, is_retired) in [
            (Frame { removed_networks: vec!["net".into()], ..Frame::default() }, true),
            (Frame { removed_networks: vec!["other".into()], ..Frame::default() }, false),
            (Frame { is_snapshot: true, ..Frame::default() }, true),
        ] {
            let mut view = view();
            view.apply(frame.clone());
            assert_eq!(view.networks["net"].is_retired, is_retired, "{frame:?}");
            assert_eq!(view.networks["net"].endpoints.len(), 1, "{frame:?}");
        }
    }

    #[test]
    fn an_id_is_a_plain_name() {
        for id in ["a", "Net9", &"a".repeat(64)] {
            assert!(is_valid_id(id), "{id}");
        }
        for id in ["", "..", "a/b", "a b", "é", &"a".repeat(65)] {
            assert!(!is_valid_id(id), "{id}");
        }
    }
}
