//! The Raft information that the control service needs: the managers, and whether one can be removed.

use swarm_proto::id::NodeId;
use swarm_proto::v1::{ManagerStatus, Node};

/// A manager as a Raft member.
#[derive(Clone, Debug, PartialEq)]
pub struct RaftMember {
    /// The node.
    pub node_id: NodeId,
    /// Its Raft ID, address, leadership and reachability, as clients see them.
    pub status: ManagerStatus,
}

/// The Raft group's members.
pub trait RaftMembership: Send + Sync {
    /// The current members.
    fn members(&self) -> Vec<RaftMember>;

    /// Whether the group would still have a quorum without this member.
    fn can_remove(&self, raft_id: u64) -> bool;
}

/// Adds a manager's Raft status to its node object.
pub(super) fn annotate(node: &mut Node, members: &[RaftMember]) {
    if let Some(member) = members.iter().find(|member| *member.node_id == node.id) {
        node.manager_status = Some(member.status.clone());
    }
}
