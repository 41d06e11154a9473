//! Which addresses of a network still lead to a container, and so may keep their connections.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use super::Plan;
use crate::node_number::NodeNumber;
use crate::view::Part;

/// The node of each address that leads to a container.
#[derive(Debug, Default)]
pub(crate) struct Holders(BTreeMap<Ipv4Addr, Holder>);

/// A node can get another address, and after a stock leader it gets another number. One of the two stays.
#[derive(Debug, Clone, Copy)]
struct Holder {
    number: NodeNumber,
    end: Option<IpAddr>,
}

impl Holder {
    fn is(self, other: Self) -> bool {
        self.number == other.number || self.end.is_some() && self.end == other.end
    }
}

impl Holders {
    /// Follows the changes of some parts. Returns the addresses whose containers are gone.
    pub(crate) fn follow(&mut self, plan: &Plan<'_>, parts: &BTreeSet<Part>) -> BTreeSet<Ipv4Addr> {
        let mut addresses = BTreeSet::new();
        for part in parts {
            match part {
                Part::Endpoint(address) => addresses.extend([*address]),
                // Another node's silence outdates only the services that it has tasks of.
                Part::Service(id) => {
                    let records = plan.network.endpoints_of(id);
                    let remote = records.filter(|record| NodeNumber::of(record.node) != plan.own);
                    addresses.extend(remote.map(|record| Ipv4Addr::from(record.address)));
                }
                Part::Peer(_) | Part::StartedTasks(_) => {}
            }
        }
        addresses.retain(|address| {
            let now = plan
                .holder(*address)
                .map(|number| Holder { number, end: plan.node_address(number) });
            let before = match now {
                Some(node) => self.0.insert(*address, node),
                None => self.0.remove(address),
            };
            before.is_some_and(|before| !now.is_some_and(|now| now.is(before)))
        });
        addresses
    }

    pub(crate) fn addresses(&self) -> impl Iterator<Item = Ipv4Addr> {
        self.0.keys().copied()
    }
}

impl Plan<'_> {
    fn holder(&self, address: Ipv4Addr) -> Option<NodeNumber> {
        match self.network.endpoints.get(&address) {
            Some(record) if NodeNumber::of(record.node) != self.own => {
                (!self.suspended.is_lost(record)).then(|| NodeNumber::of(record.node))
            }
            _ => self.locals.contains_key(&address).then_some(self.own),
        }
    }
}
