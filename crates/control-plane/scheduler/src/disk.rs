//! Keeps tasks away from nodes whose disks lack room.
//!
//! A nearly full node is the last resort, since 5% of a large disk are plenty. A full node gets no task for which a
//! working one would be stopped, and no task at all once the daemon itself can't write.

use swarm_proto::v1::disk_report::Level;
use swarm_proto::v1::{Node, Task};

use crate::successor;

/// The level from which a node refuses the task.
pub(crate) fn limit(task: &Task) -> Level {
    if successor::link(task).is_some() { Level::Full } else { Level::Exhausted }
}

/// Whether the node gets a task only if no other node can take it.
pub(crate) fn is_last_resort(node: &Node) -> bool {
    node.disk_level() >= Level::NearlyFull
}

/// Whether no working task may be stopped for a successor on this node.
pub fn is_full(node: &Node) -> bool {
    node.disk_level() >= Level::Full
}

/// The notice for a task that would have been placed on this node.
pub(crate) fn passed_over(node: &Node) -> String {
    let name = node.description.as_ref().map_or(&node.id, |description| &description.hostname);
    let state = if is_full(node) { "full" } else { "nearly full" };
    format!("disk was {state} on {name}, so the task was placed here")
}
