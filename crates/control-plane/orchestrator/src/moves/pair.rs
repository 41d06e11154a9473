//! The two tasks of a slot that is being moved: the one that runs, and its successor on another node.
//!
//! ```text
//!  old runs ─► new task beside it ─► new runs ─► has run for a while ─► old shut down
//!                     ├──────────────────┴─► new fails, or is no longer wanted: new shut down, old stays
//!                     └─► old ends, or loses its node: new becomes the slot's task
//! ```
//!
//! So a move never leaves a slot without its running task. All state is in the tables: the new task refers to the old
//! one, and the old one counts the failed moves. Other modules decide why and when to move.

use std::sync::Arc;

use swarm_proto::v1::task_move::Reason;
use swarm_proto::v1::{MoveFailures, Node, Service, Task, TaskMove, TaskState};
use swarm_store::Tables;

use super::failures;
use crate::plan::Plan;
use crate::restart::Restarts;
use crate::restart::policy::should_restart;
use crate::slot::SlotKey;
use crate::task::{is_invalid, is_orphaned, is_runnable};

/// The two tasks of a slot that is being moved.
#[derive(Debug, Clone)]
pub(crate) struct Pair {
    pub(crate) old: Arc<Task>,
    pub(crate) new: Arc<Task>,
}

impl Pair {
    /// The move in progress among the tasks of a slot; `None` if an update has also added a task.
    pub(crate) fn among<'a>(tasks: impl IntoIterator<Item = &'a Arc<Task>>) -> Option<Self> {
        let mut runnable = tasks.into_iter().filter(|task| is_runnable(task));
        let one = runnable.next()?;
        let other = runnable.next()?;
        let takes_place_of = |new: &Task, old: &Task| {
            is_moved(new) && new.moved.as_ref().is_some_and(|moved| moved.task_id == old.id)
        };
        if runnable.next().is_some() {
            return None;
        }
        let pair = |old: &Arc<Task>, new: &Arc<Task>| Self { old: old.clone(), new: new.clone() };
        match (takes_place_of(one, other), takes_place_of(other, one)) {
            (true, _) => Some(pair(other, one)),
            (_, true) => Some(pair(one, other)),
            _ => None,
        }
    }

    /// Why the task is being moved.
    pub(crate) fn reason(&self) -> Reason {
        self.new.moved.as_ref().map_or_default(|moved| moved.reason())
    }

    /// Whether the node that was chosen for the new task refused it.
    pub(crate) fn is_refused(&self) -> bool {
        let refused = !self.new.error().is_empty();
        !self.new.node_id.is_empty() && self.new.state() == TaskState::Pending && refused
    }

    /// Whether the node of the new task is down, drained or removed.
    pub(crate) fn has_lost_its_node(&self, tables: &Tables) -> bool {
        let node = tables.get::<Node>(&self.new.node_id);
        !self.new.node_id.is_empty() && node.is_none_or(|node| is_invalid(node))
    }

    /// Ends the move in favour of the new task, which runs or is the only one left. It inherits the record of failures.
    pub(crate) fn finish(&self, plan: &mut Plan) {
        plan.desire(&self.old.id, TaskState::Shutdown);
        if self.new.move_failures != self.old.move_failures {
            let failures = self.old.move_failures.clone();
            plan.update_task(&self.new.id, |new| new.move_failures = failures);
        }
    }

    /// Ends the move because the new task is no longer wanted: the old one stays.
    pub(crate) fn cancel(&self, plan: &mut Plan) {
        let is_placed = self.new.state() >= TaskState::Assigned;
        let end = if is_placed { TaskState::Shutdown } else { TaskState::Remove };
        plan.desire(&self.new.id, end);
    }

    /// Ends the move because the new task failed or did not fit on its node: the old one stays, and records the
    /// failure.
    pub(crate) fn fail(&self, plan: &mut Plan) {
        self.cancel(plan);
        let now = plan.now;
        plan.update_task(&self.old.id, |old| {
            let failures = old.move_failures.take();
            old.move_failures = Some(failures::add_failure(failures, now, &self.new.node_id));
        });
    }
}

/// Whether a move created this task. The new task of a prepull has the same field.
pub(crate) fn is_moved(task: &Task) -> bool {
    task.moved.as_ref().is_some_and(|moved| moved.reason != Reason::Prepull as i32)
}

/// Begins to move a task: to the node `to`, or to one that the scheduler chooses, with the avoided nodes as a last
/// resort.
pub(crate) fn begin(
    plan: &mut Plan,
    restarts: &mut Restarts,
    service: &Service,
    old: &Task,
    reason: Reason,
    to: Option<String>,
    avoided: &[String],
) {
    let node = plan.tables.get::<Node>(&old.node_id);
    let description = node.and_then(|node| node.description.as_ref());
    let moved = TaskMove {
        reason: reason as i32,
        task_id: old.id.clone(),
        node_id: old.node_id.clone(),
        hostname: description.map_or_default(|description| description.hostname.clone()),
    };
    // These failures belong to other tasks, so their count is not copied.
    let failures = MoveFailures { node_ids: avoided.to_vec(), ..MoveFailures::default() };
    plan.create_task(Task {
        moved: Some(Box::new(moved)),
        node_id: to.unwrap_or_default(),
        move_failures: (!avoided.is_empty()).then(|| Box::new(failures)),
        ..restarts.new_task(plan, service, &SlotKey::of(service, old))
    });
}

/// Handles a task that ended or lost its node, if it is part of a move. Returns false if it must be replaced like any
/// other task.
pub(crate) fn ended(plan: &mut Plan, service: &Service, task: &Arc<Task>) -> bool {
    let Some(pair) = Pair::among(&SlotKey::of(service, task).tasks(&plan.tables)) else {
        return false;
    };
    if task.id == pair.new.id {
        if task.has_ended() && !is_orphaned(task) {
            pair.fail(plan);
        } else {
            pair.cancel(plan);
        }
        return true;
    }
    let waits_for_its_node = !pair.new.node_id.is_empty() && pair.new.state() < TaskState::Assigned;
    if waits_for_its_node
        || pair.new.has_ended()
        || pair.has_lost_its_node(&plan.tables)
        || !should_restart(&plan.tables, service, task)
    {
        pair.cancel(plan);
        return false;
    }
    pair.finish(plan);
    true
}
