//! Decides whose Raft messages a member accepts. It depends on the sender's certificate, the members in the log and
//! whether there is a leader.
//!
//! This module does no I/O, and the simulation uses it too. SwarmKit accepts messages from everyone with a manager's
//! certificate. But a message with a higher term deposes the leader, so only a possible leader may send one.
//!
//! ```text
//!   certificate   member in the log             unknown member
//!   valid         everything                    only without a leader: it may have joined while this one was away
//!   expired       without a leader; else only   nothing
//!                 the leader's messages, answers
//! ```

use swarm_dispatcher::standing;
use swarm_proto::raftpb::{Message, MessageType};
use swarm_proto::v1::Node;
use swarm_raft::{Members, Status};
use swarm_store::Tables;
use swarm_transport::Admission;

/// The sender of a message, according to its certificate.
#[derive(Debug, Clone, Copy)]
pub struct RaftSender<'a> {
    /// The node's ID.
    pub node_id: &'a str,
    /// Whether the certificate has expired.
    pub is_expired: bool,
}

/// The state of the receiving member.
#[derive(Clone, Copy)]
pub struct Listener<'a> {
    /// The current and former members of the group.
    pub members: &'a Members,
    /// The cluster's state.
    pub tables: &'a Tables,
    /// The member's own Raft status.
    pub status: &'a Status,
}

/// Why a message is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The member was removed from the group and should learn that.
    #[error("raft: member was removed from the cluster")]
    RemovedMember,
    /// The member was dropped by `--force-new-cluster` and leads others that were dropped too. They are now another
    /// swarm.
    #[error("the member belongs to another swarm with this one's ID")]
    OtherSwarm,
    /// The node was removed from the cluster.
    #[error("the node was removed from swarm")]
    RemovedNode,
    /// The message claims to come from another node's member.
    #[error("the node is not the member that it claims to be")]
    OtherMember,
    /// The certificate has expired and does not permit this message.
    #[error("the node's certificate has expired: it must be renewed first")]
    Expired,
    /// The member is unknown, and there is a leader.
    #[error("the member is not known, and the group has a leader")]
    Unknown,
    /// The node is not a manager as far as this member knows. This member may be behind, so it can ask the other
    /// managers.
    #[error("the node is not known as a manager")]
    Unconfirmed,
}

impl Listener<'_> {
    /// Whether a message is accepted. False if it is silently ignored.
    ///
    /// # Errors
    /// [`Refusal`], which the sender receives.
    pub fn takes(&self, sender: RaftSender<'_>, message: &Message) -> Result<bool, Refusal> {
        let from = message.from();
        if self.members.is_removed(from) {
            return Err(Refusal::RemovedMember);
        }
        let standing = standing(self.tables, sender.node_id);
        if standing == Admission::Removed {
            return Err(Refusal::RemovedNode);
        }
        // This message is not from this member itself: another node uses its ID or a copy of its directory.
        if from == self.status.id {
            return Err(Refusal::OtherMember);
        }
        match self.members.get(from) {
            Some(member) if member.node_id != sender.node_id => Err(Refusal::OtherMember),
            Some(_) if sender.is_expired && !self.accepts_expired(message) => Err(Refusal::Expired),
            Some(_) => Ok(true),
            None if sender.is_expired => Err(Refusal::Expired),
            // A member will appear in the log soon. A vote from any other node does not count.
            None if is_vote(message) => Ok(false),
            // The sender was accepted as the leader while there was none.
            None if self.status.leader == Some(from) => Ok(true),
            None if self.status.leader.is_some() => Err(Refusal::Unknown),
            // A node that joined recently is not in this store yet. This one is in the store: a recently promoted
            // worker or a former manager.
            None if standing == Admission::NoManager
                && self.tables.get::<Node>(sender.node_id).is_some() =>
            {
                Err(Refusal::Unconfirmed)
            }
            None => Ok(true),
        }
    }

    /// The messages that a known member with an expired certificate may send. After a long shutdown of all managers,
    /// they first elect a leader and then renew their certificates. For that, the leader may need their answers.
    fn accepts_expired(&self, message: &Message) -> bool {
        let is_answer = matches!(
            message.r#type(),
            MessageType::MsgAppResp | MessageType::MsgHeartbeatResp | MessageType::MsgReadIndex
        );
        match self.status.leader {
            None => true,
            Some(leader) if leader == message.from() => true,
            // An answer with a later term would also depose the leader.
            Some(_) => is_answer && message.term() <= self.status.term,
        }
    }
}

fn is_vote(message: &Message) -> bool {
    matches!(message.r#type(), MessageType::MsgVote | MessageType::MsgPreVote)
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{
        Annotations, BlacklistedCertificate, Cluster, ClusterSpec, NodeRole, RaftMember,
    };
    use swarm_store::DEFAULT_CLUSTER_NAME;

    use super::*;

    const OWN: u64 = 1;

    /// Members 1 to 3 on the nodes n1 to n3. The node `worker` is not a manager, and `gone` was removed.
    fn group() -> (Members, Tables) {
        let members = Members::default();
        let member = |raft_id: u64| RaftMember {
            raft_id,
            node_id: format!("n{raft_id}"),
            ..RaftMember::default()
        };
        members.introduce((1..=3).map(member).collect());
        let mut tables = Tables::default();
        let removed = [("gone".to_owned(), BlacklistedCertificate::default())];
        let name = Annotations { name: DEFAULT_CLUSTER_NAME.into(), ..Annotations::default() };
        let cluster = Cluster {
            id: "c".into(),
            spec: Some(ClusterSpec { annotations: Some(name), ..ClusterSpec::default() }),
            blacklisted_certificates: removed.into(),
            ..Cluster::default()
        };
        tables.create(cluster).expect("is new");
        for (id, role) in
            [("n1", NodeRole::Manager), ("n2", NodeRole::Manager), ("worker", NodeRole::Worker)]
        {
            let node = Node { id: id.into(), role: role.into(), ..Node::default() };
            tables.create(node).expect("is new");
        }
        (members, tables)
    }

    #[test]
    fn only_possible_leaders_can_depose_a_leader() {
        use MessageType::{MsgAppResp, MsgHeartbeat, MsgPreVote, MsgTimeoutNow, MsgVote};
        use Refusal::{Expired, OtherMember, RemovedNode, Unconfirmed, Unknown};
        let (members, tables) = group();
        let cases = [
            // Type, term, member, node, expired; the result while 2 leads in term 5, and the result without a leader.
            (MsgHeartbeat, 5, 2, "n2", false, Ok(true), Ok(true)),
            (MsgHeartbeat, 9, 3, "n3", false, Ok(true), Ok(true)),
            (MsgHeartbeat, 9, 3, "n2", false, Err(OtherMember), Err(OtherMember)),
            (MsgHeartbeat, 9, OWN, "n1", false, Err(OtherMember), Err(OtherMember)),
            // Unknown members with a manager's certificate of this swarm.
            (MsgHeartbeat, 9, 9, "new", false, Err(Unknown), Ok(true)),
            (MsgHeartbeat, 9, 9, "worker", false, Err(Unknown), Err(Unconfirmed)),
            (MsgHeartbeat, 9, 9, "gone", false, Err(RemovedNode), Err(RemovedNode)),
            (MsgVote, 9, 9, "new", false, Ok(false), Ok(false)),
            // The same with expired certificates.
            (MsgHeartbeat, 9, 9, "new", true, Err(Expired), Err(Expired)),
            (MsgVote, 9, 9, "new", true, Err(Expired), Err(Expired)),
            (MsgHeartbeat, 9, 3, "n2", true, Err(OtherMember), Err(OtherMember)),
            (MsgHeartbeat, 9, 3, "n3", true, Err(Expired), Ok(true)),
            (MsgPreVote, 9, 3, "n3", true, Err(Expired), Ok(true)),
            (MsgTimeoutNow, 5, 3, "n3", true, Err(Expired), Ok(true)),
            (MsgAppResp, 9, 3, "n3", true, Err(Expired), Ok(true)),
            (MsgAppResp, 5, 3, "n3", true, Ok(true), Ok(true)),
            // The leader has not renewed its own certificate yet.
            (MsgHeartbeat, 5, 2, "n2", true, Ok(true), Ok(true)),
        ];
        for (kind, term, from, node_id, is_expired, led, leaderless) in cases {
            for (leader, expect) in [(Some(2), led), (None, leaderless)] {
                let status = Status { id: OWN, leader, term: 5, ..Status::default() };
                let listener = Listener { members: &members, tables: &tables, status: &status };
                let message = Message {
                    r#type: Some(kind.into()),
                    term: Some(term),
                    from: Some(from),
                    ..Message::default()
                };
                let sender = RaftSender { node_id, is_expired };
                let found = listener.takes(sender, &message);
                assert_eq!(found, expect, "{kind:?} of {sender:?} as {from}, led by {leader:?}");
            }
        }
        // A member that joined while this one was away is accepted as the leader from its first heartbeat on.
        let status = Status { id: OWN, leader: Some(9), term: 5, ..Status::default() };
        let listener = Listener { members: &members, tables: &tables, status: &status };
        let heartbeat = Message {
            r#type: Some(MsgHeartbeat.into()),
            term: Some(5),
            from: Some(9),
            ..Message::default()
        };
        let takes =
            |is_expired| listener.takes(RaftSender { node_id: "new", is_expired }, &heartbeat);
        assert_eq!((takes(false), takes(true)), (Ok(true), Err(Expired)));
    }
}
