//! What a restart policy says about a slot: whether a task is replaced, and whether the slot has ended for good.
//!
//! Only a task's own failures use up `max_attempts`; drains, lost nodes, reboots and moves don't. They are counted from
//! the stored tasks, so the reaper keeps those that [`evidence`] names. An update, or the next run of a job, starts a
//! new count. Mirrors `shouldRestart` of SwarmKit's `manager/orchestrator/restart`, which counts every replacement.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use swarm_proto::timestamp::to_duration;
use swarm_proto::v1::restart_policy::RestartCondition;
use swarm_proto::v1::update_status::UpdateState;
use swarm_proto::v1::{Service, Task, TaskState, UpdateStatus};
use swarm_store::Tables;

use crate::defaults::restart_condition;
use crate::dirty::is_of_current_version;
use crate::slot::SlotKey;
use crate::task::{
    created_at, ended_at, has_completed_job, has_ended_by_itself, is_complete, is_runnable,
    is_wanted, status_time,
};

/// Whether the restart policy of `task`, which ended or lost its node, allows a replacement.
pub(crate) fn should_restart(tables: &Tables, service: &Service, task: &Task) -> bool {
    let is_allowed = match restart_condition(task) {
        // A job's task that completed is finished, whatever the policy.
        RestartCondition::Any => !has_completed_job(task),
        RestartCondition::OnFailure => !is_complete(task),
        RestartCondition::None => false,
    };
    if !is_allowed || attempts_max(task) == 0 || !has_ended_by_itself(task) {
        return is_allowed;
    }
    let slot = SlotKey::of(service, task).tasks(tables);
    (used_attempts(&slot, task).count() as u64) < attempts_max(task)
}

/// The task with which a slot has ended for good, if none of its tasks should run any more.
pub(crate) fn final_task<'a>(
    tables: &Tables,
    service: &Service,
    slot: &'a [Arc<Task>],
) -> Option<&'a Arc<Task>> {
    if slot.iter().any(|task| is_open(task)) {
        return None;
    }
    // Tasks that are to be removed belong to an earlier use of the slot's number.
    let is_kept = |task: &&Arc<Task>| task.desired_state() != TaskState::Remove;
    let mut tasks: Vec<_> = slot.iter().filter(is_kept).collect();
    // A node that returns reports on old tasks, so the order of the statuses says little.
    tasks.sort_by_key(|task| Reverse((created_at(task), status_time(task))));
    let newest = *tasks.first()?;
    // The newest task may be a successor that was given up, while an older task went on.
    let has_outlived_newest = |task: &Task| {
        has_ended_by_itself(task) && ended_at(task).is_some_and(|at| at >= created_at(newest))
    };
    tasks.retain(|task| task.id == newest.id || has_outlived_newest(task));
    tasks.sort_by_key(|task| !is_done(service, task));
    tasks.into_iter().find(|task| !should_restart(tables, service, task))
}

/// The tasks of a slot that an update would replace: those that should run, or else the [final one](final_task). A slot
/// without any counts as empty.
pub(crate) fn updatable(tables: &Tables, service: &Service, slot: &[Arc<Task>]) -> Vec<Arc<Task>> {
    let runnable: Vec<_> = slot.iter().filter(|task| is_runnable(task)).cloned().collect();
    if !runnable.is_empty() {
        return runnable;
    }
    let state = service.update_status.as_ref().map(UpdateStatus::state);
    // A rollback restores the whole service, except for work that is done.
    let stays =
        |task: &&Arc<Task>| state != Some(UpdateState::RollbackStarted) || is_done(service, task);
    final_task(tables, service, slot).filter(stays).into_iter().cloned().collect()
}

/// The tasks of a slot on which the decisions of this module depend.
pub(crate) fn evidence<'a>(
    tables: &Tables,
    service: &Service,
    slot: &'a [Arc<Task>],
) -> Vec<&'a Arc<Task>> {
    let open = slot.iter().filter(|task| is_open(task));
    let mut evidence = Vec::new();
    for task in open.chain(final_task(tables, service, slot)) {
        evidence.push(task);
        if attempts_max(task) > 0 {
            evidence.extend(used_attempts(slot, task));
        }
    }
    evidence
}

/// Whether a task has completed the work that the service asks for now.
fn is_done(service: &Service, task: &Task) -> bool {
    is_complete(task) && is_of_current_version(service, task)
}

/// Whether a task should run, or has ended and is still to be replaced. A job's completed task keeps its desired state.
fn is_open(task: &Task) -> bool {
    is_wanted(task) && !has_completed_job(task)
}

/// The other tasks of a slot whose failures count against the limit of `task`.
fn used_attempts<'a>(slot: &'a [Arc<Task>], task: &Task) -> impl Iterator<Item = &'a Arc<Task>> {
    let run = slot.iter().filter(|other| other.job_iteration == task.job_iteration);
    // A rollback returns to the version of earlier tasks, and starts a new count like any update.
    let other_versions = run.clone().filter(|other| other.spec_version != task.spec_version);
    let earlier = other_versions.map(|other| created_at(other)).filter(|at| *at < created_at(task));
    let updated_at = earlier.max();
    run.filter(move |other| {
        other.id != task.id
            && other.spec_version == task.spec_version
            && updated_at.is_none_or(|at| created_at(other) >= at)
            && has_ended_by_itself(other)
            && !is_failed_move(slot, other)
            && is_in_window(other, task)
    })
}

/// Whether a task ended while the task that it should have replaced went on.
fn is_failed_move(slot: &[Arc<Task>], task: &Task) -> bool {
    let Some(moved) = &task.moved else { return false };
    let origin = slot.iter().find(|other| other.id == moved.task_id);
    origin.is_some_and(|origin| !origin.has_ended() || ended_at(origin) > ended_at(task))
}

/// Whether `failed` ended within the window of the restart policy before `task` did.
fn is_in_window(failed: &Task, task: &Task) -> bool {
    let (Some(window), Some(failed_at), Some(end)) =
        (window(task), ended_at(failed), ended_at(task))
    else {
        return true;
    };
    end.duration_since(failed_at).unwrap_or_default() < window
}

fn attempts_max(task: &Task) -> u64 {
    task.restart_policy().map_or(0, |policy| policy.max_attempts)
}

fn window(task: &Task) -> Option<Duration> {
    let window = to_duration(task.restart_policy()?.window.as_ref()?);
    (!window.is_zero()).then_some(window)
}
