//! Decides which node a WireGuard key belongs to, if several have it.
//!
//! A machine that leaves and joins again keeps its key, and its old node stays until someone removes it. WireGuard needs
//! one peer for each key.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use swarm_proto::id::NodeId;
use swarm_proto::v1::{Node, node_status};

/// The lowest claim wins. That is the oldest node that is not down, so that a copy can't cut its original off, or else the
/// last one that went down.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Claim {
    down_since: Option<Reverse<(i64, i32)>>,
    number: u32,
    /// The address from which the managers have seen it connect. A node can't choose that.
    machine: String,
}

#[derive(Debug, Default)]
pub(super) struct KeyOwners {
    by_node: BTreeMap<NodeId, (Vec<u8>, Claim)>,
    by_key: BTreeMap<Vec<u8>, BTreeSet<Claim>>,
}

impl KeyOwners {
    /// The number of the node that gets this key. A machine's old node may not be down yet, and gives way to its new one.
    pub(super) fn owner(&self, key: &[u8]) -> Option<u32> {
        let claims = self.by_key.get(key)?;
        let first = claims.first()?;
        let is_same_machine =
            |claim: &&Claim| claim.down_since == first.down_since && claim.machine == first.machine;
        claims.iter().filter(is_same_machine).map(|claim| claim.number).max()
    }

    /// Stores a node's key, or removes it. Returns the numbers of the nodes between which a key has moved.
    pub(super) fn set(&mut self, node_id: &NodeId, claim: Option<(Vec<u8>, &Node)>) -> Vec<u32> {
        let new =
            claim.filter(|(key, _)| !key.is_empty()).map(|(key, node)| (key, Claim::of(node)));
        let old = self.by_node.remove(node_id);
        let keys = old.iter().chain(&new).map(|(key, _)| key);
        let before: Vec<_> = keys.map(|key| (key.clone(), self.owner(key))).collect();
        if let Some((key, claim)) = old
            && let Some(claims) = self.by_key.get_mut(&key)
        {
            claims.remove(&claim);
            if claims.is_empty() {
                self.by_key.remove(&key);
            }
        }
        if let Some((key, claim)) = new {
            self.by_key.entry(key.clone()).or_default().insert(claim.clone());
            self.by_node.insert(node_id.clone(), (key, claim));
        }
        let owners =
            before.into_iter().filter_map(|(key, before)| Some([before?, self.owner(&key)?]));
        owners.filter(|[before, now]| before != now).flatten().collect()
    }
}

impl Claim {
    fn of(node: &Node) -> Self {
        let down = node.status.as_ref().filter(|status| status.state() == node_status::State::Down);
        let since = down.map(|status| status.down_since.unwrap_or_default());
        Self {
            down_since: since.map(|time| Reverse((time.seconds, time.nanos))),
            number: node.number,
            machine: node.address().to_owned(),
        }
    }
}
