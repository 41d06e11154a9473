//! The Raft information that the control service needs: the managers, and whether one can be removed.

use swarm_proto::id::NodeId;
use swarm_proto::v1::{ListNodesResponse, ManagerStatus, Node, Timing};

/// A header that asks `ListNodes` for no more than a [`MemberReport`]. Other versions ignore it, and list all of each node.
pub(crate) const ONLY_MEMBERS: &str = "swarm-only-members";

/// A manager as a Raft member.
#[derive(Clone, Debug, PartialEq)]
pub struct RaftMember {
    /// The node.
    pub node_id: NodeId,
    /// Its Raft ID, address, leadership and reachability, as clients see them.
    pub status: ManagerStatus,
}

/// The part of a list of nodes that is not in the store, and that only the leader knows.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct MemberReport {
    pub(super) members: Vec<RaftMember>,
    pub(super) timing: Option<Timing>,
}

impl From<ListNodesResponse> for MemberReport {
    fn from(ListNodesResponse { nodes, timing }: ListNodesResponse) -> Self {
        let member =
            |node: Node| Some(RaftMember { node_id: node.id.into(), status: node.manager_status? });
        Self { members: nodes.into_iter().filter_map(member).collect(), timing }
    }
}

impl From<MemberReport> for ListNodesResponse {
    fn from(MemberReport { members, timing }: MemberReport) -> Self {
        let node = |member: RaftMember| Node {
            id: member.node_id.into(),
            manager_status: Some(member.status),
            ..Node::default()
        };
        Self { nodes: members.into_iter().map(node).collect(), timing }
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_list_gives_the_same_report_as_a_whole_one() {
        let status = ManagerStatus { leader: true, ..ManagerStatus::default() };
        let node = |id: &str, manager_status| Node {
            id: id.into(),
            manager_status,
            number: 7,
            ..Node::default()
        };
        let nodes = vec![node("worker", None), node("manager", Some(status.clone()))];
        let report =
            MemberReport::from(ListNodesResponse { nodes, timing: Some(Timing::default()) });
        assert_eq!(report.members, [RaftMember { node_id: "manager".into(), status }]);
        assert_eq!(MemberReport::from(ListNodesResponse::from(report.clone())), report);
    }
}
