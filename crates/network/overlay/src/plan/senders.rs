//! Who may send VXLAN to this node: the other ends of its plain tunnels. Pure.
//!
//! Each of those nodes has such a network too, and so keeps its own containers from sending in its name. A stock engine
//! does not, as in any Docker swarm.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use swarm_proto::id::NetworkId;

use crate::node_number::NodeNumber;

/// Which packets are ours.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Scope {
    pub(crate) port: u16,
    pub(crate) vnis: BTreeSet<u32>,
    /// The data path's address. Unspecified if the host does not have it.
    pub(crate) local: IpAddr,
    /// The data path's interface.
    pub(crate) interface: Option<String>,
}

#[derive(Debug, Default)]
pub(crate) struct Senders {
    by_network: BTreeMap<NetworkId, BTreeMap<NodeNumber, IpAddr>>,
    /// How many tunnels lead to each address.
    counts: BTreeMap<IpAddr, usize>,
    /// The addresses that have come or gone since [`Senders::take_changes`].
    changed: BTreeSet<IpAddr>,
}

impl Senders {
    /// Sets or removes the tunnel of a network to a node.
    pub(crate) fn set(&mut self, network: &str, node: NodeNumber, end: Option<IpAddr>) {
        let old = match end {
            Some(end) => self.by_network.entry(network.into()).or_default().insert(node, end),
            None => self.by_network.get_mut(network).and_then(|ends| ends.remove(&node)),
        };
        end.into_iter().for_each(|end| self.count(end, 1));
        old.into_iter().for_each(|old| self.count(old, -1));
    }

    /// Removes all tunnels of a network.
    pub(crate) fn clear(&mut self, network: &str) {
        for end in self.by_network.remove(network).unwrap_or_default().into_values() {
            self.count(end, -1);
        }
    }

    pub(crate) fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.counts.keys().copied()
    }

    /// The addresses that were added, and those that were removed.
    pub(crate) fn take_changes(&mut self) -> (Vec<IpAddr>, Vec<IpAddr>) {
        let changed = std::mem::take(&mut self.changed);
        changed.into_iter().partition(|address| self.counts.contains_key(address))
    }

    fn count(&mut self, address: IpAddr, change: isize) {
        let before = self.counts.remove(&address).unwrap_or(0);
        let after = before.saturating_add_signed(change);
        if after > 0 {
            self.counts.insert(address, after);
        }
        // A second change undoes the first.
        if (before == 0) != (after == 0) && !self.changed.remove(&address) {
            self.changed.insert(address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_may_send_while_any_network_has_a_tunnel_to_it() {
        let node = NodeNumber::of(2);
        let mut senders = Senders::default();
        let [old, new] = [[10, 0, 0, 2], [10, 0, 0, 3]].map(IpAddr::from);
        senders.set("a", node, Some(old));
        senders.set("b", node, Some(old));
        assert_eq!(senders.take_changes(), (vec![old], vec![]));
        senders.clear("a");
        senders.clear("b");
        senders.set("b", node, Some(old));
        assert_eq!(senders.take_changes(), (vec![], vec![]));
        senders.set("b", node, Some(new));
        assert_eq!(senders.take_changes(), (vec![new], vec![old]));
        senders.set("b", node, None);
        assert_eq!((senders.take_changes(), senders.addresses().count()), ((vec![], vec![new]), 0));
    }
}
