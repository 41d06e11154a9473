//! Successors: new tasks that get a node and their image while the task that they replace still runs.
//!
//! The two never run at the same time. So a successor is placed as if its predecessor had been told to stop: that task
//! doesn't count for the spread, and its successor may take its place under a limit of tasks per node. It still counts
//! for the limits of all other tasks, since the orchestrator may keep it after all.

use swarm_proto::v1::task_move::Reason;
use swarm_proto::v1::{Task, TaskMove, TaskState};
use swarm_store::Tables;

/// The value of a successor's field `moved`. A leader of an earlier version takes it for a move without a reason,
/// cancels that, and then replaces the task in the usual way.
#[must_use]
pub fn link_to(predecessor: &Task) -> TaskMove {
    TaskMove {
        reason: Reason::Handover as i32,
        task_id: predecessor.id.clone(),
        node_id: predecessor.node_id.clone(),
        ..TaskMove::default()
    }
}

/// The predecessor and its node, if the task is a successor that still waits.
#[must_use]
pub fn link(task: &Task) -> Option<&TaskMove> {
    let moved = task.moved.as_deref()?;
    let is_waiting = task.desired_state == TaskState::Ready as i32;
    (is_waiting && moved.reason == Reason::Handover as i32).then_some(moved)
}

/// The task that this one waits to replace.
pub(crate) fn predecessor<'a>(tables: &'a Tables, task: &Task) -> Option<&'a Task> {
    tables.get::<Task>(&link(task)?.task_id).map(|predecessor| &**predecessor)
}

/// Whether a successor waits for this task's place.
pub(crate) fn is_replaced(tables: &Tables, task: &Task) -> bool {
    let mut slot = tables.tasks_by_slot(&task.service_id, task.slot);
    slot.any(|other| link(other).is_some_and(|link| link.task_id == task.id))
}
