//! Records and reports how far away the nodes are, and the timeouts that follow from that.

use std::time::Duration;

use swarm_heartbeat::allowance;
use swarm_proto::id::{NodeId, SessionId};

use super::Core;

/// How far a registered node is from the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeDistance {
    /// The node.
    pub node_id: NodeId,
    /// The round trip that it measures with its datagrams, in whole milliseconds. Without those, it is that of its
    /// session's connection, or of the slower one if another manager forwards the session.
    pub round_trip: Duration,
    /// The silence after which the node is down. That of a stock engine is much longer at any distance.
    pub silence_max: Duration,
}

impl Core {
    /// The distances of all nodes that have a session, by their IDs.
    pub fn distances(&self) -> Vec<NodeDistance> {
        let distances = self.alive.iter().filter_map(|(node_id, node)| {
            let session = node.session.as_ref()?;
            let grace = self.timing.grace(session.is_swift);
            Some(NodeDistance {
                node_id: node_id.clone(),
                round_trip: session.longer_hop.unwrap_or(node.round_trip),
                silence_max: grace + allowance(node.round_trip),
            })
        });
        distances.collect()
    }

    /// Datagrams keep the node alive even while it replaces its connection, so its timeouts follow their round trip
    /// alone. The deadline moves with the next heartbeat.
    pub(super) fn record_round_trip(
        &mut self,
        node_id: &NodeId,
        session_id: &SessionId,
        round_trip: Duration,
    ) {
        if let Some(node) = self.alive.get_mut(node_id)
            && let Some(session) = node.session.as_mut().filter(|session| session.id == *session_id)
        {
            session.longer_hop = None;
            node.round_trip = round_trip;
        }
    }

    /// The timeouts still follow both links, since the node's calls cross both.
    pub(super) fn record_longer_hop(
        &mut self,
        node_id: &NodeId,
        session_id: &SessionId,
        longer_hop: Duration,
    ) {
        if let Some(session) = self.session_mut(node_id, session_id) {
            session.longer_hop = Some(longer_hop);
        }
    }
}
