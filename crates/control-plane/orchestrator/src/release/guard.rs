//! Finds the tasks that a release must not stop: a job or a one-off that runs, and a task with data that is still starting.
//!
//! Such a task may be halfway through a migration or an import, and its successor could take the result for whole.

use std::time::Duration;

use swarm_proto::releases::step;
use swarm_proto::v1::restart_policy::RestartCondition;
use swarm_proto::v1::{Task, TaskState};
use swarm_store::{Object as _, Tables};
use swarm_task_rules::labels::patient::is_patient;

use super::ports::{self, Ports};
use super::scene::{Nature, Scene};
use super::{Context, service_in};
use crate::defaults::restart_condition;
use crate::task::{created_at, is_complete, is_wanted};

/// A program that has run for longer counts as a worker, even if it has once exited by itself.
const ONE_OFF_RUN_MAX: Duration = Duration::from_hours(6);

/// When a task with data no longer counts as starting.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StartEnd {
    /// It has passed its health check.
    Healthy,
    /// It is also ready, and its ports answer. This applies to a service whose step has failed.
    Listening,
}

/// A job's task that runs, or that its node is about to start.
pub(super) fn running_job<'a>(scene: Scene<'a>) -> Option<&'a Task> {
    let is_imminent = |task: &Task| {
        task.state() == TaskState::Ready && task.desired_state() == TaskState::Complete
    };
    let mut tasks = scene.tasks().filter(|task| task.job_iteration.is_some() && is_wanted(task));
    tasks.find(|task| scene.is_alive(task) || is_imminent(task))
}

/// A task with data that has not reached the end of its start.
pub(super) fn starting_task<'a>(scene: Scene<'a>, end: StartEnd) -> Option<&'a Task> {
    let mut with_data =
        scene.tasks().filter(|task| is_wanted(task) && scene.is_alive(task) && is_patient(task));
    with_data.find(|task| {
        task.state() == TaskState::Starting
            || (end == StartEnd::Listening && !is_listening(scene, task))
    })
}

fn is_listening(scene: Scene<'_>, task: &Task) -> bool {
    let is_unready = task.status.as_ref().is_some_and(|status| status.is_unready);
    !is_unready && ports::examine(scene, &[task]) == Ports::Open
}

/// Whether a program runs that is no job, but is expected to exit, since its run before this one has done so.
///
/// A migration that has much to do looks like a worker otherwise. With `restart: always`, the release says that it is one.
pub(super) fn is_running_one_off(context: &Context<'_>, scene: Scene<'_>) -> bool {
    let wanted = service_in(context.content, scene.service.name());
    let policy = wanted.and_then(|wanted| wanted.spec.as_ref()?.task.as_ref()?.restart.as_ref());
    let is_expected_to_exit = |task: &Task| {
        is_wanted(task)
            && scene.is_alive(task)
            && restart_condition(task) != RestartCondition::Any
            && scene.is_recent(task, ONE_OFF_RUN_MAX)
            && follows_exit(scene.tables, task)
    };
    scene.nature() == Nature::Program
        && policy.is_none_or(|policy| policy.condition() != RestartCondition::Any)
        // Most services have no such task, which spares the search for each task's predecessor.
        && scene.tasks().any(is_complete)
        && scene.tasks().any(is_expected_to_exit)
}

/// Whether the task before this one has exited by itself with status 0.
pub(super) fn follows_exit(tables: &Tables, task: &Task) -> bool {
    // A global service has no slots, but a task on each node.
    let is_earlier = |other: &Task| {
        (task.slot != 0 || other.node_id == task.node_id) && created_at(other) < created_at(task)
    };
    let earlier =
        tables.tasks_by_slot(&task.service_id, task.slot).filter(|other| is_earlier(other));
    earlier.max_by_key(|other| created_at(other)).is_some_and(|other| is_complete(other))
}

/// Why the tasks of a service can't be replaced or removed now, and what a user can do about that.
pub(super) fn objection(context: &Context<'_>, scene: Scene<'_>) -> Option<String> {
    let name = scene.service.name();
    if matches!(scene.nature(), Nature::Job | Nature::ScheduledJob) {
        running_job(scene)?;
        return Some(format!(
            "the job {name} still runs; \"docker service rm {name}\" would stop it"
        ));
    }
    if is_running_one_off(context, scene) {
        return Some(format!(
            "{name} has exited by itself before, and still runs; \"docker service rm {name}\" would stop it, and \
             \"restart: always\" would mark it as a worker"
        ));
    }
    let last = super::last_step(context.content, scene.tables, name, |step| !step.is_reverted);
    let has_failed = last.is_some_and(|step| step.state() == step::State::Failed);
    starting_task(scene, if has_failed { StartEnd::Listening } else { StartEnd::Healthy })?;
    Some(format!(
        "{name} has data and is still starting; \"docker service scale {name}=0\" would stop it"
    ))
}
