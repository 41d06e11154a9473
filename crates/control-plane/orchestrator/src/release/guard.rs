//! Finds the tasks that a release must not stop: a job that runs, and a task with data that is still starting.
//!
//! Such a task may be halfway through a migration or an import, and its successor could take the result for whole.

use swarm_proto::releases::step;
use swarm_proto::v1::{Task, TaskState};
use swarm_store::Object as _;
use swarm_task_rules::labels::patient::is_patient;

use super::Context;
use super::ports::{self, Ports};
use super::scene::{Nature, Scene};
use crate::task::is_wanted;

/// A job's task that runs, or that its node is about to start.
pub(super) fn running_job<'a>(scene: Scene<'a>) -> Option<&'a Task> {
    let is_imminent = |task: &Task| {
        task.state() == TaskState::Ready && task.desired_state() == TaskState::Complete
    };
    let mut tasks = scene.tasks().filter(|task| task.job_iteration.is_some() && is_wanted(task));
    tasks.find(|task| scene.is_alive(task) || is_imminent(task))
}

/// A task with data that has not passed its health check. If the service `is_unproven`, a task also counts until it is
/// ready and listens on a port.
pub(super) fn starting_task<'a>(scene: Scene<'a>, is_unproven: bool) -> Option<&'a Task> {
    let is_unready = |task: &Task| {
        task.status.as_ref().is_some_and(|status| status.is_unready)
            || ports::examine(scene, &[task]) != Ports::Open
    };
    scene
        .tasks()
        .filter(|task| is_wanted(task) && scene.is_alive(task))
        .filter(|task| is_patient(task))
        .find(|task| task.state() == TaskState::Starting || (is_unproven && is_unready(task)))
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
    let last = context.last_step(scene.tables, name, |step| !step.is_reverted);
    starting_task(scene, last.is_some_and(|step| step.state() == step::State::Failed))?;
    Some(format!(
        "{name} has data and is still starting; \"docker service scale {name}=0\" would stop it"
    ))
}
