//! Decides whether one node may read an image or volumes from another.

use std::net::SocketAddr;
use std::sync::Arc;

use swarm_base::is_public;
use swarm_dispatcher::seen_address;
use swarm_proto::tunnels::PeerRequest;
use swarm_proto::tunnels::peer_request::Subject;
use swarm_proto::v1::{Node, VolumeOrder};
use swarm_slot_copies::leader;
use tonic::Status;

use super::{Tunnels, check_reachable};

impl Tunnels {
    /// The node that the request names, if the node `reader_id` may read the subject from it.
    pub(super) fn holder(
        &self,
        reader_id: &str,
        request: &PeerRequest,
    ) -> Result<Arc<Node>, Status> {
        let tables = self.store.view();
        let may_read = match &request.subject {
            Some(Subject::ImageId(id)) => self.images.may_read(reader_id, &request.node_id, id),

            Some(Subject::VolumesTaskId(_)) => self.volume_order(reader_id, request).is_some(),
            Some(Subject::Snapshot(snapshot)) => {
                leader::standby::may_fetch(&tables, &snapshot.slot, reader_id, &request.node_id)
            }
            None => false,
        };
        let holder =
            tables.get::<Node>(&request.node_id).filter(|_| may_read).ok_or_else(|| {
                Status::permission_denied(format!("node {reader_id} has no task that needs this"))
            })?;
        check_reachable(holder)?;
        Ok(holder.clone())
    }

    /// The IP address and the port at which a node reaches the witness of its lease. Empty if that is unknown.
    pub(crate) fn witness_address(&self, holder_id: &str, witness_id: &str) -> String {
        let tables = self.store.view();
        let found = tables.get::<Node>(witness_id).and_then(|witness| {
            let holder = tables.get::<Node>(holder_id).map(|node| &**node);
            let port = u16::try_from(witness.description.as_ref()?.peer_port).ok()?;
            Some(SocketAddr::new(address(witness, holder).parse().ok()?, port))
        });
        found.map_or_default(|address| address.to_string())
    }

    /// The order that tells the holder which volumes the node `reader_id` may read, and whether to hand them over.
    pub(super) fn volume_order(
        &self,
        reader_id: &str,
        request: &PeerRequest,
    ) -> Option<VolumeOrder> {
        let Some(Subject::VolumesTaskId(task_id)) = &request.subject else { return None };
        leader::permit(&self.store.view(), task_id, reader_id, &request.node_id).cloned()
    }
}

/// The IP address at which `reader` may reach a node: a manager's advertised one, else the one that managers see. If it is
/// wrong, the data goes through the leader.
pub(super) fn address(node: &Node, reader: Option<&Node>) -> String {
    if let Some((seen, reader)) = seen_address(node).zip(reader) {
        match seen_address(reader).or_else(|| reader.address().parse().ok()) {
            // Both are behind the same router.
            Some(other) if other == seen => return node.tunnel_address().to_owned(),
            Some(other) if is_public(other) => return seen.to_string(),
            _ => {}
        }
    }
    let advertised = node.manager_status.as_ref().map(|status| status.addr.parse::<SocketAddr>());
    match advertised {
        Some(Ok(addr)) if !addr.ip().is_unspecified() => addr.ip().to_string(),
        _ => node.address().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{DataPath, NodeDescription, NodeStatus};

    use super::*;

    /// A node from its own address, that of its session, and the one that it remembers.
    fn node([address, addr, seen_address]: [&str; 3]) -> Node {
        let (address, seen_address) = (address.into(), seen_address.into());
        let path =
            DataPath { address, seen_address, is_address_detected: true, ..Default::default() };
        Node {
            description: Some(NodeDescription {
                data_path: Some(path.into()),
                ..Default::default()
            }),
            status: Some(NodeStatus { addr: addr.into(), ..NodeStatus::default() }),
            ..Node::default()
        }
    }

    #[test]
    fn a_reader_gets_the_address_for_its_side_of_a_nat() {
        let at_home = ["10.0.0.5", "192.0.2.1", ""];
        let first_manager = ["10.0.0.5", "10.0.0.5", "192.0.2.1"];
        let outside = ["192.0.2.9", "192.0.2.9", ""];
        for (holder, reader, expect) in [
            (at_home, ["10.0.0.6", "192.0.2.1", ""], "10.0.0.5"),
            (at_home, outside, "192.0.2.1"),
            (first_manager, ["10.0.0.6", "10.0.0.6", ""], "10.0.0.5"),
            (first_manager, outside, "192.0.2.1"),
            (outside, at_home, "192.0.2.9"),
        ] {
            assert_eq!(
                address(&node(holder), Some(&node(reader))),
                expect,
                "{holder:?} {reader:?}"
            );
        }
    }
}
