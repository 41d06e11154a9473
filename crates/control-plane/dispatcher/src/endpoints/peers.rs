//! The nodes that have a number, as ends of tunnels. Every follower of any network gets all of them.

use std::collections::BTreeMap;
use std::time::Duration;

use prost::bytes::Bytes;
use swarm_proto::endpoints::{Frame, Peer};
use swarm_proto::id::NodeId;
use swarm_proto::v1::{LinkEncryption, Node, node_status};
use swarm_task_rules::endpoints::Place;

use super::journal::Journal;
use super::keys::KeyOwners;

/// The length of a WireGuard key. Anything else is not passed on to other nodes.
const KEY_BYTES: usize = 32;

/// What the endpoints of a node depend on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Standing {
    pub(super) number: u32,
    /// Whether the node is not down. After a change of leader, that includes nodes that have not registered yet.
    pub(super) is_live: bool,
    /// Whether its tasks may get new connections: it is live, and its machine does not shut down.
    pub(super) is_serving: bool,
    pub(super) checks_recipients: bool,
    pub(super) round_trip: Duration,
}

/// The table of peers.
#[derive(Debug)]
pub(super) struct Peers {
    nodes: BTreeMap<NodeId, Standing>,
    records: BTreeMap<u32, (NodeId, Peer)>,
    keys: KeyOwners,
    journal: Journal<u32>,
    /// The swarm's setting. After a change, every node must be set again.
    pub(super) link_encryption: LinkEncryption,
}

impl Default for Peers {
    fn default() -> Self {
        Self {
            nodes: BTreeMap::new(),
            records: BTreeMap::new(),
            keys: KeyOwners::default(),
            journal: Journal::new(0),
            link_encryption: LinkEncryption::Unset,
        }
    }
}

impl Peers {
    pub(super) fn standing(&self, node_id: &str) -> Option<Standing> {
        self.nodes.get(node_id).copied()
    }

    pub(super) fn is_live(&self, node_id: &str) -> bool {
        self.standing(node_id).is_some_and(|standing| standing.is_live)
    }

    /// The round trip to a node; `None` unless the node is live.
    pub(super) fn round_trip_if_live(&self, node_id: &str) -> Option<Duration> {
        let live = self.standing(node_id).filter(|standing| standing.is_live);
        live.map(|standing| standing.round_trip)
    }

    pub(super) fn node_ids(&self) -> impl Iterator<Item = &NodeId> {
        self.nodes.keys()
    }

    /// Stores the current state of a node. Returns whether followers have to learn of it.
    pub(super) fn set(&mut self, sequence: u64, node_id: &NodeId, node: Option<&Node>) -> bool {
        let node = node.filter(|node| node.number != 0);
        let mut is_changed = false;
        let claim = node.map(|node| (peer(node).wireguard_key, node));
        for number in self.keys.set(node_id, claim) {
            self.journal.record(sequence, number, self.records.len());
            is_changed = true;
        }
        // Another node may have taken the old number in the same round.
        if let Some(Standing { number, .. }) = self.nodes.remove(node_id)
            && node.is_none_or(|node| node.number != number)
            && self.records.get(&number).is_some_and(|(owner, _)| owner == node_id)
        {
            self.records.remove(&number);
            self.journal.record(sequence, number, self.records.len());
            is_changed = true;
        }
        let Some(node) = node else { return is_changed };
        let is_live = !node.is_down();
        let is_serving = is_live && node.absence() != node_status::Absence::ShuttingDown;
        let checks_recipients = node.data_path().is_some_and(|path| path.checks_recipients);
        self.nodes.insert(
            node_id.clone(),
            Standing {
                number: node.number,
                is_live,
                is_serving,
                checks_recipients,
                round_trip: node.round_trip(),
            },
        );
        let link_encryption = self.link_encryption.into();
        let record = (node_id.clone(), Peer { link_encryption, ..peer(node) });
        if self.records.get(&node.number) != Some(&record) {
            self.records.insert(node.number, record);
            self.journal.record(sequence, node.number, self.records.len());
            is_changed = true;
        }
        is_changed
    }

    /// Whether a follower that has this round can get a difference.
    pub(super) fn reaches(&self, sequence: u64) -> bool {
        self.journal.reaches(sequence)
    }

    /// The encoded changes since the round `known`, or all peers.
    pub(super) fn update(&mut self, known: Option<u64>) -> Option<Bytes> {
        self.journal.update(known, |numbers| {
            let mut frame = Frame::default();
            for number in numbers.unwrap_or_else(|| self.records.keys().collect()) {
                match self.records.get(number) {
                    Some((_, peer)) if self.keys.owner(&peer.wireguard_key) == Some(*number) => {
                        frame.peers.push(peer.clone())
                    }
                    Some((_, peer)) => {
                        frame.peers.push(Peer { wireguard_key: Vec::new(), ..peer.clone() })
                    }
                    None => frame.removed_peers.push(*number),
                }
            }
            frame
        })
    }
}

/// The node as the other nodes see it, without the swarm's settings.
pub fn peer(node: &Node) -> Peer {
    let key = node.data_path().map(|path| &path.wireguard_key).filter(|key| key.len() == KEY_BYTES);
    let ingress = node.ingress_attachment().and_then(Place::of);
    Peer {
        number: node.number,
        address: node.tunnel_address().to_owned(),
        seen_address: crate::seen_address(node).map_or_default(|it| it.to_string()),
        wireguard_key: key.cloned().unwrap_or_default(),
        ingress_address: ingress.map_or(0, |place| place.address),
        link_version: node.data_path().map_or(0, |path| path.link_version),
        ..Peer::default()
    }
}
