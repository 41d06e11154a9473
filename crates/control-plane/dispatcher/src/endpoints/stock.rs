//! The stock engines of the swarm, for whose sake our nodes take part in Docker's gossip.

use std::collections::{BTreeMap, VecDeque};

use swarm_proto::id::NodeId;
use swarm_proto::v1::Node;

/// Followers get the addresses of so many engines. The earlier ones have joined the gossip by now.
const NEWEST_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct StockEngines {
    /// With their addresses, unless they are down.
    all: BTreeMap<NodeId, Option<String>>,
    newest: VecDeque<String>,
    /// Increases with every change.
    pub(super) version: u64,
}

impl StockEngines {
    /// Stores the current state of a node.
    pub(super) fn set(&mut self, node_id: &NodeId, node: Option<&Node>) {
        let engine = node.filter(|node| node.is_stock_engine());
        let new = engine.map(|node| (!node.is_down()).then(|| node.address().to_owned()));
        if self.all.get(node_id) == new.as_ref() {
            return;
        }
        let old = self.all.remove(node_id).flatten();
        self.newest.retain(|address| Some(address) != old.as_ref());
        if let Some(address) = new.clone().flatten() {
            self.newest.push_front(address);
            self.newest.truncate(NEWEST_MAX);
        }
        self.all.extend(new.map(|new| (node_id.clone(), new)));
        self.version += 1;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn node_ids(&self) -> impl Iterator<Item = &NodeId> {
        self.all.keys()
    }

    pub(super) fn newest_addresses(&self) -> Vec<String> {
        self.newest.iter().cloned().collect()
    }
}
