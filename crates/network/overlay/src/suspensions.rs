//! The backends that this node keeps connections from on its own, although the managers say that they serve. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use swarm_proto::endpoints::EndpointRecord;
use swarm_proto::endpoints::endpoint_record::{Role, State};
use swarm_proto::id::NetworkId;

use crate::definition::Path;
use crate::node_number::NodeNumber;
use crate::view::OverlayView;

/// The tunnel to a node on one path.
pub(crate) type Target = (Path, NodeNumber);

#[derive(Debug, Default)]
pub(crate) struct Suspensions {
    /// The tunnels through which no probe is answered.
    pub(crate) silent: BTreeSet<Target>,
    /// By network and address: the records of the tasks that have ended by their own node's word.
    pub(crate) ended: BTreeMap<NetworkId, BTreeMap<Ipv4Addr, EndpointRecord>>,
}

/// The suspensions that concern one network.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Suspended<'a> {
    path: Path,
    silent: &'a BTreeSet<Target>,
    ended: Option<&'a BTreeMap<Ipv4Addr, EndpointRecord>>,
}

impl Suspensions {
    pub(crate) fn on(&self, network: &str, path: Path) -> Suspended<'_> {
        Suspended { path, silent: &self.silent, ended: self.ended.get(network) }
    }

    /// Forgets the ended tasks of which the managers have said something new.
    pub(crate) fn follow(&mut self, view: &OverlayView) {
        self.ended.retain(|id, ended| {
            let Some(network) = view.networks.get(id) else { return false };
            ended.retain(|address, record| network.endpoints.get(address) == Some(record));
            !ended.is_empty()
        });
    }
}

impl Suspended<'_> {
    pub(crate) fn has_ended(&self, record: &EndpointRecord) -> bool {
        self.ended.is_some_and(|ended| ended.get(&record.address.into()) == Some(record))
    }

    /// Whether the managers have given an endpoint up, and this node can't reach it either. One of the two alone says
    /// little: a task that drains still answers, and a short silence ends.
    pub(crate) fn is_lost(&self, record: &EndpointRecord) -> bool {
        record.state() == State::Draining
            && self.silent.contains(&(self.path, NodeNumber::of(record.node)))
    }

    /// Whether there are such nodes, and none answers. A node that is never probed, as a stock engine, is not silent.
    pub(crate) fn are_all_silent(&self, nodes: impl Iterator<Item = NodeNumber>) -> bool {
        let mut nodes = nodes.peekable();
        nodes.peek().is_some() && nodes.all(|node| self.silent.contains(&(self.path, node)))
    }

    /// Leaves out the backends on silent nodes, unless that would leave none: the silence may be this node's own fault.
    pub(crate) fn keep_reachable<T>(&self, backends: &mut Vec<T>, node_of: impl Fn(&T) -> u32) {
        let is_reachable =
            |backend: &T| !self.silent.contains(&(self.path, NodeNumber::of(node_of(backend))));
        if backends.iter().any(is_reachable) {
            backends.retain(is_reachable);
        }
    }
}

/// Whether the managers send connections of a service to this endpoint, or name it as a replica.
pub(crate) fn is_backend(record: &EndpointRecord) -> bool {
    (record.state() == State::Serving || record.role() == Role::Replica)
        && !record.service_id.is_empty()
}

#[cfg(test)]
mod tests {
    use swarm_proto::endpoints::{Frame, NetworkUpdate};
    use swarm_proto::v1::Network;

    use super::*;

    fn task(node: u32) -> EndpointRecord {
        EndpointRecord { address: 7, node, ..EndpointRecord::default() }
    }

    #[test]
    fn backends_on_silent_nodes_are_left_out_unless_none_would_remain() {
        let silent = [(Path::Plain, NodeNumber(2)), (Path::Plain, NodeNumber(3))].into();
        let suspensions = Suspensions { silent, ..Suspensions::default() };
        for (path, nodes, expect) in [
            (Path::Plain, vec![1, 2, 3, 4], vec![1, 4]),
            (Path::Plain, vec![2, 3], vec![2, 3]),
            (Path::Plain, vec![], vec![]),
            (Path::Encrypted, vec![1, 2], vec![1, 2]),
        ] {
            let mut backends = nodes.clone();
            suspensions.on("net", path).keep_reachable(&mut backends, |node| *node);
            assert_eq!(backends, expect, "{path:?} {nodes:?}");
        }
    }

    #[test]
    fn all_peers_are_silent_only_if_there_are_some() {
        let silent = [(Path::Plain, NodeNumber(2)), (Path::Encrypted, NodeNumber(3))].into();
        let suspensions = Suspensions { silent, ..Suspensions::default() };
        for (nodes, expect) in [(&[2][..], true), (&[2, 3], false), (&[], false)] {
            let peers = nodes.iter().copied().map(NodeNumber);
            assert_eq!(
                suspensions.on("net", Path::Plain).are_all_silent(peers),
                expect,
                "{nodes:?}"
            );
        }
    }

    #[test]
    fn an_ended_task_is_remembered_until_the_managers_change_its_record() {
        for (id, endpoints, is_remembered) in [
            ("net", vec![task(2)], true),
            ("net", vec![task(3)], false),
            ("net", vec![], false),
            ("other", vec![task(2)], false),
        ] {
            let update = NetworkUpdate {
                id: id.into(),
                definition: Some(Network::default()),
                endpoints,
                ..NetworkUpdate::default()
            };
            let mut view = OverlayView::default();
            view.apply(Frame { networks: vec![update], ..Frame::default() });
            let mut suspensions = Suspensions::default();
            suspensions.ended.insert("net".into(), [(task(2).address.into(), task(2))].into());

            suspensions.follow(&view);
            let suspended = suspensions.on("net", Path::Plain);
            assert_eq!(suspended.has_ended(&task(2)), is_remembered, "{view:?}");
            assert!(!suspended.has_ended(&task(3)), "another task has the address now");
            assert_eq!(suspensions.ended.is_empty(), !is_remembered);
        }
    }
}
