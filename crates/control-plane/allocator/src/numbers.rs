//! The numbers of nodes, from which other nodes derive the addresses of their tunnels.
//!
//! Numbers are given in turn, so the number of a removed node returns only after all the others.

use std::ops::RangeInclusive;

use swarm_proto::v1::Node;
use swarm_store::{Delta, Tables};

use crate::pool::Pool;

/// A number is the host part of an address in 169.254.0.0/16.
const NUMBERS: RangeInclusive<u32> = 1..=65_534;

/// The numbers that nodes have.
#[derive(Debug, Default)]
pub(crate) struct Numbers(Pool);

impl Numbers {
    pub(crate) fn resync(&mut self, tables: &Tables) {
        let mut pool = Pool::of_range(NUMBERS);
        tables.iter::<Node>().for_each(|node| pool.hold(node.number));
        pool.next = match self.0.next {
            0 => {
                // Removed nodes may have had the numbers after the highest. The blacklist has an entry for each.
                let removed = tables.cluster().map_or(0, |it| it.blacklisted_certificates.len());
                let highest = pool.held().last().unwrap_or(0);
                highest.saturating_add(u32::try_from(removed).unwrap_or(0)).saturating_add(1)
            }
            next => next,
        };
        self.0 = pool;
    }

    pub(crate) fn observe(&mut self, delta: &Delta<Node>) {
        delta.new.iter().for_each(|new| self.0.hold(new.number));
        if let Some(old) = delta.old.as_ref().filter(|old| self.0.release(old.number)) {
            self.0.recycle(old.number);
        }
    }

    /// The number that a node should have: zero if it needs none, or if all are taken.
    pub(crate) fn wanted(&mut self, node: &Node) -> u32 {
        match (node.data_path(), node.number) {
            (None, _) => 0,
            (Some(_), 0) => self.0.take().unwrap_or(0),
            (Some(_), number) => number,
        }
    }
}
