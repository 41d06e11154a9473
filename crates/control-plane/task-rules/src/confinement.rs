//! Keeps a deployer's task from the volumes of a stack such as `shop_eu`, whose names lie within the deployer's `shop`.
//!
//! Managers refuse such a mount if they know of the volume. Only its node always does, even after an absence.

use swarm_proto::stack::{is_within, nested};
use swarm_proto::v1::Task;

use crate::labels::Labels;

/// The deployer's stacks, separated by commas. Only the copy of a task that goes to its node has this label.
const STACKS: &str = "com.docker.swarm.confined-to";

/// Tells the task's node to which stacks the task is confined, if to any.
pub fn mark(task: &mut Task, stacks: &[String]) {
    if !stacks.is_empty() {
        task.service_annotations
            .get_or_insert_default()
            .labels
            .insert(STACKS.to_owned(), stacks.join(","));
    }
}

/// The stack of a volume, if the task must not mount the volume.
pub fn foreign_stack<'a>(task: &Task, volume: &str, labels: &'a Labels) -> Option<&'a String> {
    let own = task.service_annotations.as_ref()?.labels.get(STACKS)?;
    nested(volume, labels).filter(|inner| own.split(',').any(|outer| is_within(inner, outer)))
}
