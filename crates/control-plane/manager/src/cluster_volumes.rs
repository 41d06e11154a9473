//! The rule that keeps cluster volumes and stock managers out of the same swarm.
//!
//! Docker 20.10 does not know the object. Its managers don't store it, so their snapshots delete every cluster volume. A
//! joining engine does not tell its version, so the rule holds for all stock engines.

use swarm_proto::v1::{Node, Volume};
use swarm_store::{Object as _, Tables};
use tonic::Status;

use crate::overlays::hostname;

const RISK: &str = "if it leads, cluster volumes can get lost";

/// Refuses a new cluster volume while the swarm has a stock manager.
pub(crate) fn check_managers(tables: &Tables) -> Result<(), Status> {
    match tables.iter::<Node>().find(|node| node.is_stock_manager()) {
        None => Ok(()),
        Some(node) => Err(Status::failed_precondition(format!(
            "cannot create a cluster volume: manager {} is a Docker Engine, and {RISK}; demote it first",
            hostname(node)
        ))),
    }
}

/// Refuses a new stock manager while the swarm has a cluster volume.
pub(crate) fn check_unused(tables: &Tables, who: &str) -> Result<(), Status> {
    match tables.iter::<Volume>().next() {
        None => Ok(()),
        Some(volume) => Err(Status::failed_precondition(format!(
            "{who} cannot become a manager while the swarm has the cluster volume {}: {RISK}; it can be a worker",
            volume.name()
        ))),
    }
}
