//! `docker swarm leave`.
//!
//! Mirrors moby's `Cluster.Leave`.

use std::time::Duration;

use tracing::{info, warn};

use crate::error::NodeError;
use crate::node::Node;

/// Time for the member of the gossip to say that it leaves.
const FAREWELL: Duration = Duration::from_millis(200);

impl Node {
    /// Leaves the gossip and removes the overlay networks, after [`Node::shutdown`]. A dockerd that found our name at
    /// its own address would wait 30 s for it.
    pub async fn remove_overlays(&self) {
        let Some(overlays) = self.shared.config.executor.mixed_overlays() else { return };
        if let Err(error) = overlays.leave().await {
            warn!(%error, "failed to remove the overlay networks");
        }
        tokio::time::sleep(FAREWELL).await;
    }

    /// Leaves the cluster and deletes all its state.
    ///
    /// # Errors
    /// If the node is not a member, or is a manager and `force` is not set.
    pub async fn leave(&self, force: bool) -> Result<(), NodeError> {
        let _changing = self.shared.changing.lock().await;
        let supervisor = {
            let current = self.current();
            match &current.membership {
                Some(membership) => {
                    let supervisor = membership.supervisor();
                    (membership.is_manager() || supervisor.last_error().is_some())
                        .then_some(supervisor)
                }
                None if current.locked.is_some() && force => None,
                None if current.locked.is_some() => return Err(NodeError::leaves_locked()),
                None if current.error.is_empty() => return Err(NodeError::no_swarm()),
                None if !force => return Err(NodeError::leaves_broken(&current.error)),
                None => None,
            }
        };
        if let Some(supervisor) = supervisor.filter(|_| !force) {
            return Err(manager_leaves(supervisor.reachability().await));
        }
        let membership = self.current().membership.take();
        if let Some(membership) = membership {
            membership.leave().await;
        }
        self.shared.config.executor.leave().await;
        self.clear();
        info!("this node left its cluster");
        Ok(())
    }
}

/// Why a manager refuses to leave without `--force`. `managers` counts the reachable and unreachable ones; it is None
/// if there is no leader.
fn manager_leaves(managers: Option<(usize, usize)>) -> NodeError {
    let mut text =
        "You are attempting to leave the swarm on a node that is participating as a manager. "
            .to_owned();
    match managers {
        None => text += "Doing so may lose the consensus of your cluster. ",
        Some((1, 0)) => {
            text += "Removing the last manager erases all current state of the swarm. Use `--force` to ignore this message. ";
            return NodeError::unavailable(text);
        }
        Some((reachable, unreachable)) if reachable <= unreachable + 2 => {
            text += &format!(
                "Removing this node leaves {} managers out of {}. Without a Raft quorum your swarm will be inaccessible. ",
                reachable.saturating_sub(1),
                reachable + unreachable
            );
        }
        Some(_) => {}
    }
    text += "The only way to restore a swarm that has lost consensus is to reinitialize it with `--force-new-cluster`. Use `--force` to suppress this message.";
    NodeError::unavailable(text)
}
