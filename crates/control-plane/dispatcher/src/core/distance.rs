//! Reports how far away the nodes are, and the timeouts that follow from that.

use std::time::Duration;

use swarm_heartbeat::allowance;
use swarm_proto::id::NodeId;

use super::Core;

/// How far a registered node is from the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeDistance {
    /// The node.
    pub node_id: NodeId,
    /// The round trip of its session's connection, in whole milliseconds.
    pub round_trip: Duration,
    /// The silence after which the node is down. That of a stock engine is much longer at any distance.
    pub silence_max: Duration,
}

impl Core {
    /// The distances of all nodes that have a session, by their IDs.
    pub fn distances(&self) -> Vec<NodeDistance> {
        let distances = self.alive.iter().filter_map(|(node_id, node)| {
            let grace = self.timing.grace(node.session.as_ref()?.is_swift);
            Some(NodeDistance {
                node_id: node_id.clone(),
                round_trip: node.round_trip,
                silence_max: grace + allowance(node.round_trip),
            })
        });
        distances.collect()
    }
}
