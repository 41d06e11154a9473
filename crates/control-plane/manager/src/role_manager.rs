//! The leader's role manager. It changes each node's role to the desired one and adjusts the group's members.
//!
//! A node is promoted at once. With its new role it gets a manager's certificate and joins the group. A demotion takes
//! two steps: the manager leaves the group, and then its role changes. Mirrors SwarmKit's `role_manager`.

use std::time::Duration;

use swarm_store::{Change, Commit, Delta, Error, Kind, Store, Tables};
use tracing::{info, warn};

use crate::group::Group;
use crate::roles;

/// The delay before a retry, for example when a removal would have cost the quorum. SwarmKit waits 5 s.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the future is dropped or this manager loses leadership.
pub(crate) async fn run(store: Store, group: Group) {
    let (mut tables, mut watch) = store.view_and_watch(&[Kind::Node]);
    let mut members = group.members.watch();
    loop {
        let settled = match reconcile(&store, &group, &tables).await {
            Ok(settled) => settled,
            Err(Error::NotLeader | Error::LeadershipLost) => return,
            Err(error) => {
                warn!(%error, "failed to change a role");
                false
            }
        };
        // A written role change is seen again when it is committed.
        let mut due = !settled;
        while !due {
            tokio::select! {
                commit = watch.next() => due = affects_roles(&commit),
                changed = members.changed() => if changed.is_ok() { due = true },
            }
        }
        if !settled {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        tables = store.view();
    }
}

fn affects_roles(commit: &Commit) -> bool {
    commit.resync
        || commit.changes.iter().any(|change| match change {
            Change::Node(Delta { new: Some(node), .. }) => node.role != roles::desired(node),
            Change::Node(Delta { new: None, .. }) => true,
            _ => false,
        })
}

/// One pass over all nodes and members. Returns whether nothing is left to do.
async fn reconcile(store: &Store, group: &Group, tables: &Tables) -> Result<bool, Error> {
    let mut settled = true;
    for member in roles::leaving(tables, group.members.list()) {
        settled &= remove(group, member.raft_id, &member.node_id).await;
    }
    let wrong = roles::wrong(tables, &group.members.list());
    if !wrong.is_empty() {
        store.update(|transaction| roles::correct(transaction, &wrong)).await?;
        info!(nodes = ?wrong, "roles changed");
    }
    Ok(settled)
}

/// Removes a member. If it is this one, first transfers leadership. Returns whether it is done.
async fn remove(group: &Group, raft_id: u64, node_id: &str) -> bool {
    let is_own = group.node().is_some_and(|node| node.status().id == raft_id);
    if is_own {
        info!(node.id = node_id, "this manager is demoted; transferring leadership");
        if group.transfer_leadership().await {
            // The next leader continues from here.
            return false;
        }
    }
    match group.remove(raft_id).await {
        Ok(()) => {
            info!(node.id = node_id, raft.id = raft_id, "a manager left the group");
            true
        }
        Err(error) => {
            warn!(node.id = node_id, %error, "failed to remove a manager from the group");
            false
        }
    }
}
