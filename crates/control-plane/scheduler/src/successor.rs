//! Successors: new tasks that get a node and their image while the task that they replace still runs.
//!
//! The two never run at the same time. So a successor is placed as if its predecessor had been told to stop: that task
//! doesn't count for the spread, and its successor may take its place under a limit of tasks per node. It still counts
//! for the limits of all other tasks, since the orchestrator may keep it after all.
//!
//! The new task of a start-first update does run beside the old one, so it has no link, and the old task counts for all
//! limits. But the old task is about to leave, so it doesn't count for the spread either.

use std::sync::Arc;

use swarm_proto::v1::task_move::Reason;
use swarm_proto::v1::{Task, TaskMove, TaskState};
use swarm_store::Tables;

use swarm_task_rules::placement::is_active;

/// The value of a successor's field `moved`. A leader of an earlier version takes it for a move without a reason,
/// cancels that, and then replaces the task in the usual way.
#[must_use]
pub fn link_to(predecessor: &Task) -> TaskMove {
    TaskMove {
        reason: Reason::Prepull as i32,
        task_id: predecessor.id.clone(),
        node_id: predecessor.node_id.clone(),
        ..TaskMove::default()
    }
}

/// The predecessor and its node, if the task is a successor that still waits.
#[must_use]
pub fn link(task: &Task) -> Option<&TaskMove> {
    let moved = task.moved.as_deref()?;
    let is_waiting = task.desired_state() == TaskState::Ready;
    (is_waiting && moved.reason == Reason::Prepull as i32).then_some(moved)
}

/// Whether a task is about to take the place of another task in its slot, if there is one.
pub(crate) fn is_coming(task: &Task) -> bool {
    // The tasks of a global service all have the slot 0, and can't choose their nodes.
    let has_slot = task.slot > 0 && task.job_iteration.is_none();
    link(task).is_some() || (has_slot && is_active(task) && task.state() < TaskState::Running)
}

/// The tasks whose place `task` would take while it [is coming](is_coming).
pub(crate) fn predecessors<'a>(tables: &'a Tables, task: &Task) -> Vec<&'a Arc<Task>> {
    if let Some(link) = link(task) {
        return tables.get::<Task>(&link.task_id).into_iter().collect();
    }
    let slot = tables.tasks_by_slot(&task.service_id, task.slot);
    slot.filter(|other| other.id != task.id && other.is_running()).collect()
}

/// Whether another task is coming to take this task's place.
pub(crate) fn is_replaced(tables: &Tables, task: &Task) -> bool {
    let mut slot = tables.tasks_by_slot(&task.service_id, task.slot);
    slot.any(|other| {
        is_coming(other) && predecessors(tables, other).iter().any(|it| it.id == task.id)
    })
}
