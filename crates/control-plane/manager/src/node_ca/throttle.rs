//! Limits how often a node may request a certificate, since each request is signed and written to every manager's log.
//!
//! A node renews twice during the lifetime of a certificate, and sometimes for a new role or a new root. The time is an
//! argument.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use swarm_proto::id::NodeId;

/// How many requests are accepted at once.
const BURST: u32 = 10;
/// The interval at which another request is accepted.
const INTERVAL: Duration = Duration::from_secs(3);
/// The maximum number of nodes to track. When it is reached, idle nodes are dropped.
const NODES_MAX: usize = 10_000;

/// The recent requests of each node.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// When a node's requests will no longer count.
    busy_until: HashMap<NodeId, Instant>,
}

impl Throttle {
    /// Whether the node may make a request now. If so, the request is counted.
    pub(super) fn admits(&mut self, node_id: &str, now: Instant) -> bool {
        if self.busy_until.len() >= NODES_MAX {
            self.busy_until.retain(|_, until| *until > now);
        }
        let until = self.busy_until.get(node_id).copied().unwrap_or(now).max(now);
        let next = until + INTERVAL;
        let is_admitted = next <= now + INTERVAL * BURST;
        if is_admitted {
            self.busy_until.insert(node_id.into(), next);
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_a_burst_and_then_one_request_per_interval() {
        let mut throttle = Throttle::default();
        let start = Instant::now();
        let mut passed = |node: &str, after: Duration, tries: usize| {
            (0..tries).filter(|_| throttle.admits(node, start + after)).count()
        };
        assert_eq!(passed("a", Duration::ZERO, 100), 10);
        assert_eq!(passed("b", Duration::ZERO, 5), 5);
        assert_eq!(passed("a", INTERVAL, 100), 1);
        assert_eq!(passed("a", INTERVAL * 3, 100), 2);
        assert_eq!(passed("a", INTERVAL * 100, 100), 10);
    }
}
