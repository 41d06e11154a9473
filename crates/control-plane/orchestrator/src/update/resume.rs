//! The state that an update takes over: from the update that it supersedes, or, after a change of leader, from its own
//! earlier progress.
//!
//! So the limit on slots without a running task still holds, and the monitoring for failures continues. SwarmKit's
//! update forgets both, and completes immediately if its last task was created before the change of leader.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use swarm_proto::timestamp::to_system_time;
use swarm_proto::v1::update_status::UpdateState;
use swarm_proto::v1::{Service, Task, TaskState, UpdateStatus};

use super::rollout::{Inherited, Rollout};
use super::worker::is_slot_dirty;
use crate::defaults::{monitor, update_config};
use crate::dirty::is_of_current_version;
use crate::plan::Plan;
use crate::slot::SlotKey;
use crate::task::{created_at, has_ended_by_itself, is_runnable, status_at};

/// The slots that the superseded update had begun, and whose new task also matches the new specification and only has
/// to start. Tasks that match it are still monitored.
pub(super) fn superseded(plan: &Plan, service: &Service, superseded: &Rollout) -> Inherited {
    let in_flight = superseded.in_flight().filter(|(slot, task)| {
        plan.tables.get::<Task>(task).is_some_and(|task| is_coming_up(task))
            && is_clean(plan, service, slot)
    });
    let unplaced = superseded.unplaced;
    let mut created = superseded.failures.watched().clone();
    created.retain(|id, _| {
        plan.tables.get::<Task>(id).is_some_and(|it| is_of_current_version(service, it))
    });
    Inherited { slots: created.len(), created, in_flight: in_flight.collect(), unplaced }
}

/// What this update has created so far: the first task of each slot, because later ones are replacements of failed
/// tasks.
pub(super) fn after_leader_change(
    plan: &Plan,
    service: &Service,
    queue: &VecDeque<SlotKey>,
) -> Inherited {
    let status = service.update_status.as_ref();
    let Some(begun_at) = status.and_then(|status| status.started_at.as_ref()) else {
        return Inherited::default();
    };
    let begun_at = to_system_time(begun_at);
    let mut first: BTreeMap<SlotKey, &Arc<Task>> = BTreeMap::new();
    let is_made = |task: &&Arc<Task>| {
        task.spec_version == service.spec_version && created_at(task) >= begun_at
    };
    for task in plan.tables.tasks_by_service(&service.id).filter(is_made) {
        let earliest = first.entry(SlotKey::of(service, task)).or_insert(task);
        if created_at(task) < created_at(earliest) {
            *earliest = task;
        }
    }
    let rollback = status.map(UpdateStatus::state) == Some(UpdateState::RollbackStarted);
    let period = monitor(&update_config(service, rollback));
    // A slot that still has an outdated task counts as a part of the queue.
    let slots = first.len() - queue.iter().filter(|slot| first.contains_key(slot)).count();
    let mut inherited = Inherited { slots, ..Inherited::default() };
    for task in first.into_values() {
        // The clock of the leader that recorded this time may have been ahead of this one's.
        let up_at = up_at(task).map(|at| at.min(plan.now));
        if is_watched(plan.now, task, up_at, period) {
            inherited.created.insert(task.task_id(), up_at);
        }
    }
    let tasks = plan.tables.tasks_by_service(&service.id);
    // A replacement that finds no node is released all the same, and then looks like a task that was added.
    let is_replacement = |task: &&Arc<Task>| {
        let is_older = |other: &Arc<Task>| created_at(other) < begun_at;
        is_made(task) && SlotKey::of(service, task).tasks(&plan.tables).iter().any(is_older)
    };
    let slots = tasks
        .filter(|task| is_placed(task) || is_replacement(task))
        .map(|task| (SlotKey::of(service, task), task));
    inherited.in_flight = slots
        .filter(|(slot, task)| is_coming_up(task) && is_clean(plan, service, slot))
        .map(|(slot, task)| (slot, task.task_id()))
        .collect();
    inherited
}

/// Whether a task replaces another one or already has a node. Otherwise it was only added to the slot, and may wait
/// forever for a node.
fn is_placed(task: &Task) -> bool {
    task.desired_state() == TaskState::Ready || task.state() >= TaskState::Assigned
}

/// Whether a failure of the task would count, or already counts. If the task has failed, the time at which it started
/// running is unknown: the failure counts if it happened within the period after the task's creation.
fn is_watched(now: SystemTime, task: &Task, up_at: Option<SystemTime>, period: Duration) -> bool {
    let since = |from: SystemTime, to: SystemTime| to.duration_since(from).unwrap_or_default();
    if has_ended_by_itself(task) {
        return since(created_at(task), status_at(task)) <= period;
    }
    !task.has_ended() && up_at.is_none_or(|at| since(at, now) <= period)
}

fn is_coming_up(task: &Task) -> bool {
    is_runnable(task) && task.state() < TaskState::Running
}

fn is_clean(plan: &Plan, service: &Service, slot: &SlotKey) -> bool {
    let tasks: Vec<_> =
        slot.tasks(&plan.tables).into_iter().filter(|task| is_runnable(task)).collect();
    !is_slot_dirty(&plan.tables, service, &tasks)
}

/// When a running task started running.
fn up_at(task: &Task) -> Option<SystemTime> {
    (task.is_running()).then(|| status_at(task))
}
