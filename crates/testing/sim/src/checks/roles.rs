//! Checks that roles and certificates match: a node that joins the managers' group must have the role and have been
//! issued a manager's certificate, and a demoted node must leave the group before its role changes.

use std::collections::{BTreeMap, BTreeSet};

use swarm_proto::v1::issuance_status::State;
use swarm_proto::v1::{Node, NodeRole, RaftMember};
use swarm_store::{Change, Commit, Delta, Tables};

use crate::violation::{Violation, violation};

/// The nodes that were ever issued a manager's certificate.
#[derive(Debug, Default)]
pub(crate) struct Certified(BTreeSet<String>);

impl Certified {
    /// Records the certificates that a commit issues.
    pub(crate) fn see(&mut self, commit: &Commit) {
        for change in commit.changes.iter() {
            if let Change::Node(Delta { new: Some(node), .. }) = change
                && is_issued_to_manager(node)
            {
                self.0.insert(node.id.clone());
            }
        }
    }

    /// Checks a member that joins the group while the tables have this state.
    pub(crate) fn check_join(&self, tables: &Tables, member: &RaftMember) -> Result<(), Violation> {
        // The first manager joins before anything else exists.
        if tables.cluster().is_none() {
            return Ok(());
        }
        let id = &member.node_id;
        let raft_id = member.raft_id;
        let Some(node) = tables.get::<Node>(id) else {
            return Err(violation!(
                "roles have certificates: {id} joins as {raft_id}, but there is no such node"
            ));
        };
        if !self.0.contains(id) && !is_issued_to_manager(node) {
            return Err(violation!(
                "roles have certificates: {id} joins as {raft_id} without ever having a manager's certificate"
            ));
        }
        if node.role() != NodeRole::Manager {
            return Err(violation!(
                "roles have certificates: {id} joins as {raft_id}, but is a worker"
            ));
        }
        Ok(())
    }
}

fn is_issued_to_manager(node: &Node) -> bool {
    node.certificate.as_ref().is_some_and(|certificate| {
        let status = certificate.status.as_ref();
        certificate.role() == NodeRole::Manager
            && !certificate.certificate.is_empty()
            && status.is_some_and(|status| status.state() == State::Issued)
    })
}

/// Checks a change of the tables against the nodes that are currently members of the group.
pub(crate) fn check_leave(
    before: &Tables,
    after: &Tables,
    members: &BTreeMap<u64, String>,
) -> Result<(), Violation> {
    let was_manager =
        |id: &str| before.get::<Node>(id).is_some_and(|before| before.role() == NodeRole::Manager);
    let workers = after.iter::<Node>().filter(|node| node.role() == NodeRole::Worker);
    for node in workers.filter(|node| was_manager(&node.id)) {
        if members.values().any(|member| *member == node.id) {
            return Err(violation!(
                "roles have certificates: {} became a worker, but is still a member",
                node.id
            ));
        }
    }
    Ok(())
}
