//! Makes a follower's next frame from what it has and what the directory holds.
//!
//! Protocol buffers merge when they are concatenated. So a frame is a small header for this follower, followed by
//! updates that were encoded once for all.

use std::collections::BTreeSet;

use prost::Message as _;
use prost::bytes::Bytes;
use swarm_proto::endpoints::Frame;
use swarm_proto::id::{NetworkId, NodeId};

use super::directory::Directory;

/// A [`Frame`] in its wire format.
#[derive(Clone, Debug)]
pub struct EncodedFrame {
    /// The frame is the concatenation of these parts.
    pub parts: Vec<Bytes>,
}

/// What was sent on one stream.
#[derive(Debug)]
pub struct Cursor {
    node_id: NodeId,
    /// The last round that the follower knows; `None` before the first frame.
    sequence: Option<u64>,
    networks: BTreeSet<NetworkId>,
    own_number: u32,
    vxlan_port: u32,
    has_stock_engines: bool,
    stock_version: u64,
}

impl Cursor {
    /// The cursor of a new stream to this node.
    pub fn new(node_id: NodeId) -> Self {
        Self {
            node_id,
            sequence: None,
            networks: BTreeSet::new(),
            own_number: 0,
            vxlan_port: 0,
            has_stock_engines: false,
            stock_version: 0,
        }
    }

    pub(super) fn node_id(&self) -> &NodeId {
        &self.node_id
    }

    /// The next frame, if anything changed. `awaited` is the last round whose acknowledgement the node owes.
    pub(super) fn advance(
        &mut self,
        directory: &mut Directory,
        awaited: Option<u64>,
    ) -> Option<EncodedFrame> {
        let standing = directory.peers.standing(&self.node_id);
        let networks = standing.map_or_default(|_| directory.networks_of(&self.node_id));
        let own_number = standing.map_or(0, |standing| standing.number);
        // Only a snapshot can make a node forget all its peers.
        let has_peers = !self.networks.is_empty();
        let known = self.sequence.filter(|known| {
            !has_peers
                || (!networks.is_empty()
                    && own_number == self.own_number
                    && directory.peers.reaches(*known))
        });
        let has_stock_engines = !directory.stock_engines.is_empty();
        let known = known.filter(|_| has_stock_engines == self.has_stock_engines);
        self.has_stock_engines = has_stock_engines;
        let changed = |sent: u32, now: u32| if known.is_none() || sent != now { now } else { 0 };
        let mut header = Frame {
            is_snapshot: known.is_none(),
            has_stock_engines: known.is_none() && has_stock_engines,
            own_number: changed(self.own_number, own_number),
            vxlan_port: changed(self.vxlan_port, directory.vxlan_port),
            ..Frame::default()
        };
        let stock_version =
            std::mem::replace(&mut self.stock_version, directory.stock_engines.version);
        if known.is_none() || stock_version != self.stock_version {
            header.stock_addresses = directory.stock_engines.newest_addresses();
        }
        if known.is_some() {
            header.removed_networks =
                self.networks.difference(&networks).map(ToString::to_string).collect();
        }
        let mut parts = Vec::new();
        if !networks.is_empty() {
            parts.extend(directory.peers.update(known.filter(|_| has_peers)));
        }
        for id in &networks {
            let known = known.filter(|_| self.networks.contains(id));
            parts.extend(directory.networks.get_mut(id).and_then(|table| table.update(known)));
        }
        let is_due = !parts.is_empty() || header != Frame::default() || awaited > self.sequence;
        self.sequence = Some(directory.sequence);
        (self.networks, self.own_number) = (networks, own_number);
        self.vxlan_port = directory.vxlan_port;
        if !is_due {
            return None;
        }
        header.sequence = directory.sequence;
        header.wants_acknowledgement = awaited.is_some();
        parts.insert(0, header.encode_to_vec().into());
        Some(EncodedFrame { parts })
    }
}
