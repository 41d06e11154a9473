//! A network as a way to other nodes.

use std::sync::Arc;

use swarm_proto::endpoints::EndpointRecord;
use swarm_proto::endpoints::endpoint_record::State;

use crate::definition::Path;
use crate::links::Ways;
use crate::local::Locals;
use crate::node_number::NodeNumber;
use crate::suspensions::is_backend;
use crate::view::{NetworkView, OverlayView};

/// A network through which this node can send frames.
#[derive(Debug)]
pub(crate) struct Carrier<'a> {
    pub(crate) id: &'a str,
    pub(crate) path: Path,
    pub(crate) ways: Ways<'a>,
    pub(crate) is_ingress: bool,
    pub(crate) view: &'a OverlayView,
    pub(crate) network: &'a NetworkView,
    pub(crate) locals: Arc<Locals>,
}

impl<'a> Carrier<'a> {
    /// The network's other nodes, starting after this one.
    pub(super) fn ring(&self) -> impl Iterator<Item = NodeNumber> {
        let own = self.view.own;
        let from = move |first| {
            std::iter::successors(self.node_after(first), move |node| self.node_after(*node))
        };
        from(own).chain(from(NodeNumber(0)).take_while(move |node| *node < own))
    }

    /// The network's next node by number that can be probed, or this one.
    pub(super) fn node_after(&self, node: NodeNumber) -> Option<NodeNumber> {
        let mut later = std::iter::successors(self.any_after(node), |node| self.any_after(*node));
        later.find(|node| !self.view.is_from_gossip(*node))
    }

    fn any_after(&self, node: NodeNumber) -> Option<NodeNumber> {
        let next = NodeNumber(node.0.checked_add(1)?);
        if self.is_ingress {
            self.view.peers.range(next..).next().map(|(node, _)| *node)
        } else {
            self.network.first_node_from(next)
        }
    }

    /// Whether every node has this network, and may be probed at any time.
    pub(super) fn reaches_all(&self) -> bool {
        self.is_ingress && self.path == Path::Plain
    }

    /// Whether a living node has its router by now. A WireGuard handshake that comes too early may be repeated only after
    /// 5 s, and real packets would wait for it. A task that drains counts, since it may have connections.
    pub(super) fn expects_answer(&self, node: NodeNumber) -> bool {
        let has_router =
            |record: &EndpointRecord| record.state() != State::Starting || is_backend(record);
        node != self.view.own
            && !self.view.is_from_gossip(node)
            && (self.reaches_all() && self.view.peers.contains_key(&node)
                || self.network.endpoints_on(node).any(has_router))
    }

    pub(super) fn backends_on(
        &self,
        node: NodeNumber,
    ) -> impl Iterator<Item = &'a EndpointRecord> + use<'a> {
        // A replica takes no connections, so its node would call it ended.
        let serving = self.network.endpoints_on(node).filter(|it| it.state() == State::Serving);
        serving.filter(|record| is_backend(record) && record.mac == 0)
    }
}
