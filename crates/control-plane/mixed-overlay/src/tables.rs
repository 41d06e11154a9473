//! The sum of frames, and the frame that leads from one sum to another. Pure.

use std::collections::BTreeMap;

use swarm_proto::endpoints::{EndpointRecord, Frame, NetworkUpdate, Peer, ServiceRecord};
use swarm_proto::id::{NetworkId, ServiceId};
use swarm_proto::network::UNNUMBERED;
use swarm_proto::v1::Network;

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Tables {
    pub(crate) own_number: u32,
    pub(crate) vxlan_port: u32,
    pub(crate) peers: BTreeMap<u32, Peer>,
    pub(crate) networks: BTreeMap<NetworkId, Table>,
}

/// The records of one network.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Table {
    pub(crate) definition: Network,
    pub(crate) services: BTreeMap<ServiceId, ServiceRecord>,
    pub(crate) endpoints: BTreeMap<u32, EndpointRecord>,
}

impl Tables {
    pub(crate) fn of(frames: impl IntoIterator<Item = Frame>) -> Self {
        let mut tables = Self::default();
        frames.into_iter().for_each(|frame| tables.apply(frame));
        tables
    }

    pub(crate) fn apply(&mut self, frame: Frame) {
        if frame.is_snapshot {
            *self = Self::default();
        }
        if frame.own_number != 0 {
            self.own_number = frame.own_number;
        }
        if frame.vxlan_port != 0 {
            self.vxlan_port = frame.vxlan_port;
        }
        frame.removed_peers.iter().for_each(|number| drop(self.peers.remove(number)));
        self.peers.extend(frame.peers.into_iter().map(|peer| (peer.number, peer)));
        frame.removed_networks.iter().for_each(|id| drop(self.networks.remove(id)));
        for update in frame.networks {
            if let Some(definition) = update.definition {
                self.networks
                    .insert(update.id.clone().into(), Table { definition, ..Table::default() });
            }
            let Some(table) = self.networks.get_mut(&update.id) else { continue };
            update.removed_services.iter().for_each(|id| drop(table.services.remove(id)));
            update.removed_endpoints.iter().for_each(|at| drop(table.endpoints.remove(at)));
            table.services.extend(update.services.into_iter().map(|it| (it.id.clone().into(), it)));
            table.endpoints.extend(update.endpoints.into_iter().map(|it| (it.address, it)));
        }
    }

    /// Whether they come from our leader. It sends nothing until it has given the node a number.
    pub(crate) fn is_numbered(&self) -> bool {
        ![0, UNNUMBERED].contains(&self.own_number)
    }

    /// Without the endpoints and nodes that only gossip has named.
    pub(crate) fn without_gossip(mut self) -> Self {
        self.peers.retain(|_, peer| !peer.is_from_gossip);
        self.networks.values_mut().for_each(|table| table.endpoints.retain(|_, it| it.mac == 0));
        self
    }

    pub(crate) fn snapshot(&self) -> Frame {
        Frame { is_snapshot: true, ..self.changes_since(&Self::default()) }
    }

    /// The default frame if nothing has changed.
    pub(crate) fn changes_since(&self, old: &Self) -> Frame {
        let changed = |old: u32, new: u32| if old == new { 0 } else { new };
        let updates = self
            .networks
            .iter()
            .filter_map(|(id, new)| new.changes_since(id, old.networks.get(id)));
        Frame {
            own_number: changed(old.own_number, self.own_number),
            vxlan_port: changed(old.vxlan_port, self.vxlan_port),
            peers: added(&old.peers, &self.peers),
            removed_peers: removed(&old.peers, &self.peers).copied().collect(),
            networks: updates.collect(),
            removed_networks: removed(&old.networks, &self.networks)
                .map(ToString::to_string)
                .collect(),
            ..Frame::default()
        }
    }
}

impl Table {
    fn changes_since(&self, id: &NetworkId, old: Option<&Self>) -> Option<NetworkUpdate> {
        let empty = Self::default();
        let kept = old.filter(|old| old.definition == self.definition);
        let old = kept.unwrap_or(&empty);
        (kept != Some(self)).then(|| NetworkUpdate {
            id: id.to_string(),
            definition: kept.is_none().then(|| self.definition.clone()),
            services: added(&old.services, &self.services),
            removed_services: removed(&old.services, &self.services)
                .map(ToString::to_string)
                .collect(),
            endpoints: added(&old.endpoints, &self.endpoints),
            removed_endpoints: removed(&old.endpoints, &self.endpoints).copied().collect(),
        })
    }
}

fn added<K: Ord, V: Clone + PartialEq>(old: &BTreeMap<K, V>, new: &BTreeMap<K, V>) -> Vec<V> {
    let added = new.iter().filter(|(key, value)| old.get(key) != Some(value));
    added.map(|(_, value)| value.clone()).collect()
}

fn removed<'a, K: Ord, V>(
    old: &'a BTreeMap<K, V>,
    new: &BTreeMap<K, V>,
) -> impl Iterator<Item = &'a K> {
    old.keys().filter(|key| !new.contains_key(key))
}
