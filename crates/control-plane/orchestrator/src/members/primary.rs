//! Updates and drains stop the primary last, so that they cause one failover and not several.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use swarm_proto::v1::{Node, Task};
use swarm_store::Tables;
use swarm_task_rules::labels::primary::is_primary;

use super::is_alive;
use crate::slot::SlotKey;
use crate::task::{is_draining, is_runnable};

/// Puts the first slot without a primary at the front of an update's queue. The primary may change during the update.
pub(crate) fn postpone(tables: &Tables, queue: &mut VecDeque<SlotKey>) {
    let has_primary = |slot: &SlotKey| slot.tasks(tables).iter().any(|task| is_leading(task));
    if let Some(position) = queue.iter().position(|slot| !has_primary(slot)) {
        queue.rotate_left(position);
    }
}

/// The slots among `others` that leave their drained nodes before the slot with the tasks `own`.
pub(super) fn leaving_before(
    tables: &Tables,
    own: &[&Arc<Task>],
    others: &BTreeMap<u64, Vec<&Arc<Task>>>,
) -> Vec<u64> {
    // A move that has begun goes on, since it may take up all of the parallelism.
    if !own.iter().filter(|task| is_runnable(task)).all(|task| is_leading(task)) {
        return Vec::new();
    }
    let is_leaving = |task: &Task| {
        let node = tables.get::<Node>(&task.node_id);
        is_alive(task) && !is_primary(task) && node.is_some_and(|node| is_draining(node))
    };
    let leaving = others.iter().filter(|(_, tasks)| tasks.iter().any(|task| is_leaving(task)));
    leaving.map(|(number, _)| *number).collect()
}

fn is_leading(task: &Task) -> bool {
    is_alive(task) && is_primary(task)
}
