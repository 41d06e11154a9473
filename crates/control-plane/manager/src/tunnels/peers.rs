//! Decides whether one node may read an image or volumes from another.

use std::net::SocketAddr;
use std::sync::Arc;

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
            None => false,
        };
        let holder =
            tables.get::<Node>(&request.node_id).filter(|_| may_read).ok_or_else(|| {
                Status::permission_denied(format!("node {reader_id} has no task that needs this"))
            })?;
        check_reachable(holder)?;
        Ok(holder.clone())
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

/// The IP address at which other nodes may reach a node: a manager's advertised one, else the one that managers see.
pub(super) fn address(node: &Node) -> String {
    let advertised = node.manager_status.as_ref().map(|status| status.addr.parse::<SocketAddr>());
    match advertised {
        Some(Ok(addr)) if !addr.ip().is_unspecified() => addr.ip().to_string(),
        _ => node.address().to_owned(),
    }
}
