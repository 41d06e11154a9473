//! Turns the documents into the frames that managers send in swarm mode. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use swarm_proto::endpoints::endpoint_record::State;
use swarm_proto::endpoints::{EndpointRecord, Frame, NetworkUpdate, Peer};
use swarm_proto::id::NetworkId;
use swarm_proto::network::VXLAN_PORT;
use swarm_proto::v1::Network;

use crate::catalog::{Catalog, Registration};
use crate::roster::{Endpoint, Roster};
use crate::world::World;

type Records = BTreeMap<u32, EndpointRecord>;

/// What the frames so far have said.
#[derive(Debug, Default)]
pub(crate) struct Frames {
    /// Zero before the first frame.
    own_number: u32,
    peers: BTreeMap<u32, Peer>,
    networks: BTreeMap<NetworkId, Records>,
}

impl Frames {
    /// The frame that brings an engine up to date, with only the networks on which it has endpoints. Returns none if
    /// nothing has changed, or if the engine is not registered: it then keeps what it knows.
    pub(crate) fn next(&mut self, world: &World, engine: &str) -> Option<Frame> {
        let catalog = &world.catalog;
        let own_number = catalog.engines.get(engine)?.number.into();
        let is_snapshot = std::mem::replace(&mut self.own_number, own_number) != own_number;
        if is_snapshot {
            *self = Self { own_number, ..Self::default() };
        }
        let new_peers = peers(catalog, engine);
        let mut frame = Frame::default();
        (frame.peers, frame.removed_peers) = difference(&self.peers, &new_peers);
        self.peers = new_peers;
        let mut earlier = std::mem::take(&mut self.networks);
        for network in &catalog.networks {
            let roster = world.rosters.get(&network.id).filter(|roster| roster.has_engine(engine));
            let Some(records) = roster.map(|roster| records(catalog, roster, engine)) else {
                continue;
            };
            let known = earlier.remove(&network.id);
            let definition = known.is_none().then(|| attachable(network));
            let (endpoints, removed_endpoints) = difference(&known.unwrap_or_default(), &records);
            if !endpoints.is_empty() || !removed_endpoints.is_empty() {
                let id = network.id.clone();
                let update = NetworkUpdate {
                    id,
                    definition,
                    endpoints,
                    removed_endpoints,
                    ..Default::default()
                };
                frame.networks.push(update);
            }
            self.networks.insert(network.network_id(), records);
        }
        frame.removed_networks = earlier.into_keys().map(String::from).collect();
        (frame != Frame::default()).then_some(Frame {
            is_snapshot,
            own_number,
            vxlan_port: VXLAN_PORT,
            ..frame
        })
    }
}

/// The new or changed values, and the keys that are gone.
fn difference<T: Clone + PartialEq>(
    old: &BTreeMap<u32, T>,
    new: &BTreeMap<u32, T>,
) -> (Vec<T>, Vec<u32>) {
    let changed = new.iter().filter(|(key, value)| old.get(key) != Some(value));
    let removed = old.keys().filter(|key| !new.contains_key(key));
    (changed.map(|(_, value)| value.clone()).collect(), removed.copied().collect())
}

/// All engines but the lost ones whose address another one has taken over.
fn peers(catalog: &Catalog, own: &str) -> BTreeMap<u32, Peer> {
    let live: BTreeSet<_> =
        catalog.engines.values().filter(|it| !it.is_lost).map(|it| it.address).collect();
    let peer = |engine: &Registration| Peer {
        number: engine.number.into(),
        address: engine.address.to_string(),
        wireguard_key: hex::decode(&engine.wireguard_key).unwrap_or_default(),
        ..Peer::default()
    };
    let engines = catalog.engines.iter();
    let engines =
        engines.filter(|(id, it)| id.as_str() == own || !it.is_lost || !live.contains(&it.address));
    engines.map(|(_, engine)| (engine.number.into(), peer(engine))).collect()
}

/// The containers of a lost engine may still run, so they keep their routes.
fn records(catalog: &Catalog, roster: &Roster, own: &str) -> Records {
    let record = |(address, endpoint): (&Ipv4Addr, &Endpoint)| {
        let engine = catalog.engines.get(&endpoint.engine)?;
        let state =
            if engine.is_lost && endpoint.engine != own { State::Draining } else { State::Serving };
        let record = EndpointRecord {
            address: address.to_bits(),
            node: engine.number.into(),
            state: state.into(),
            names: endpoint.names.clone(),
            ..EndpointRecord::default()
        };
        Some((record.address, record))
    };
    roster.endpoints.iter().filter_map(record).collect()
}

/// Any container may join these networks, with or without `--attachable`.
fn attachable(network: &Network) -> Network {
    let mut network = network.clone();
    network.spec.get_or_insert_default().attachable = true;
    network
}
