//! Follows a step that has been applied: records what its service does, and ends the step.
//!
//! # Rules
//!
//! 1. A step fails if somebody else removes its service, or changes what concerns its tasks.
//! 2. A step fails if it waits for longer than the release's timeout. A step that was done gets that time again.
//! 3. A failed update is reported to the service, which may roll back. The step then lasts until the rollback has ended.
//! 4. The service is not told of the failure if a rollback would stop a task that `guard` protects, or run a job or a
//!    one-off again.

use swarm_base::shown;
use swarm_proto::ReasonKind;
use swarm_proto::releases::{Step, TaskFailure, step};
use swarm_proto::timestamp::{to_system_time, unix_ms};
use swarm_proto::v1::update_status::UpdateState;
use swarm_proto::v1::{Service, Task};
use swarm_store::{Error, Transaction};

use super::guard::StartEnd;
use super::progress::{ServiceProgress, judge, newest_failure};
use super::scene::{Nature, Scene, may_be_one_off};
use super::{Context, begin, changes, guard, instant, service_in, waited};
use crate::defaults::is_rolled_back;
use crate::revise;
use crate::task::{created_at, has_ended_by_itself, status_at};

/// Judges the service of an applied step again, and updates the step.
pub(super) fn follow(
    transaction: &mut Transaction<'_>,
    context: &Context<'_>,
    step: &mut Step,
) -> Result<(), Error> {
    let tables = &transaction.tables().clone();
    let service = tables.get::<Service>(&step.service_id);
    let Some((service, wanted)) = service.zip(service_in(context.content, &step.service)) else {
        set(step, step::State::Failed, "was removed during the release");
        return Ok(());
    };
    let scene = Scene { tables, leader: context.leader, service, now: transaction.now() };
    if step.is_reverted || was_rolled_back(service, step) {
        follow_rollback(context, scene, step);
        return Ok(());
    }
    let present = service.spec.clone().unwrap_or_default();
    let changed = changes::between(&present, &wanted.spec.clone().unwrap_or_default());
    if changed.iter().any(|part| part.concerns_tasks()) {
        set(step, step::State::Failed, "was changed by somebody else during the release");
        return Ok(());
    }
    if let Some(task) = newest_failure(scene, step) {
        note_failure(step, task);
    }
    if step.health_output.is_empty() {
        step.health_output = health_output(scene).unwrap_or_default();
    }
    match with_deadlines(context, scene, step) {
        ServiceProgress::Waiting(text) | ServiceProgress::Obstructed(text, _) => {
            set(step, step::State::Starting, &text)
        }
        ServiceProgress::Watched(text) => set(step, step::State::Watched, &text),
        ServiceProgress::Serves(text) => set(step, step::State::Done, &text),
        ServiceProgress::Exited => {
            step.has_exited = true;
            let text = "has exited with status 0, and stays stopped without \"restart: always\"";
            set(step, step::State::Done, text);
        }
        ServiceProgress::Failed(cause) => fail(transaction, scene, step, cause)?,
    }
    if step.state() == step::State::Done {
        begin::set_first_node(transaction, &step.service, "")?;
    }
    Ok(())
}

fn set(step: &mut Step, state: step::State, message: &str) {
    step.set_state(state);
    message.clone_into(&mut step.message);
}

fn note_failure(step: &mut Step, task: &Task) {
    if step.first_failure_ms == 0 {
        step.first_failure_ms = unix_ms(status_at(task));
    }
    let error = if task.error().is_empty() { "exit status 0" } else { task.error() };
    let reason = task.status.as_ref().and_then(|status| status.reason.as_ref());
    step.failure = Some(TaskFailure {
        task_id: task.id.clone(),
        error: error.to_owned(),
        output: reason.map_or_default(|reason| reason.output.clone()),
    });
}

/// The output of a failing health check of a task with data. Such a task is left running, so nothing else tells a user
/// that the check is wrong.
fn health_output(scene: Scene<'_>) -> Option<String> {
    let reason =
        guard::starting_task(scene, StartEnd::Healthy)?.status.as_ref()?.reason.as_ref()?;
    (reason.kind() == ReasonKind::Unhealthy).then(|| reason.output.clone())
}

/// The progress of the service, which becomes a failure once it has lasted too long.
fn with_deadlines(context: &Context<'_>, scene: Scene<'_>, step: &mut Step) -> ServiceProgress {
    if scene
        .service
        .update_status
        .as_ref()
        .is_some_and(|status| status.state() == UpdateState::Paused)
    {
        return ServiceProgress::Failed("the update has failed, and is paused".to_owned());
    }
    let progress = judge(scene, step);
    if !matches!(progress, ServiceProgress::Obstructed(..)) {
        step.obstructed_ms = 0;
    } else if step.obstructed_ms == 0 {
        step.obstructed_ms = unix_ms(scene.now);
    }
    let has_served = matches!(progress, ServiceProgress::Serves(_) | ServiceProgress::Exited);
    if step.state() == step::State::Done && !has_served {
        step.due_ms = unix_ms(scene.now);
    }
    // A task that has started in time also gets the time of its watch.
    let is_late = waited(scene.leader, step.due_ms, scene.now) > context.timeout;
    match progress {
        ServiceProgress::Obstructed(text, limit)
            if is_late || waited(scene.leader, step.obstructed_ms, scene.now) > limit =>
        {
            ServiceProgress::Failed(text)
        }
        ServiceProgress::Waiting(text) if is_late => ServiceProgress::Failed(format!(
            "--timeout {} has passed ({text})",
            shown(context.timeout)
        )),
        progress => progress,
    }
}

/// Reports a failure to the service's update, unless a rollback would stop a task that must be left running.
fn fail(
    transaction: &mut Transaction<'_>,
    scene: Scene<'_>,
    step: &mut Step,
    cause: String,
) -> Result<(), Error> {
    if guard::running_job(scene).is_some()
        || guard::starting_task(scene, StartEnd::Listening).is_some()
    {
        set(step, step::State::Failed, &format!("{cause}; its task is left running"));
        return Ok(());
    }
    let mut service = scene.service.clone();
    let is_update = !step.is_unchanged
        && scene.nature() != Nature::Job
        && !may_be_one_off(scene.tables, &service);
    if is_update && revise::fail_update(&mut service, &cause, scene.now) {
        step.is_reverted = true;
        step.due_ms = unix_ms(scene.now);
        set(step, step::State::Starting, &format!("{cause}; rolling back"));
        step.rollback_cause = cause;
        return transaction.update(service);
    }
    set(step, step::State::Failed, &cause);
    Ok(())
}

fn was_rolled_back(service: &Service, step: &Step) -> bool {
    let started = service.update_status.as_ref().and_then(|status| status.started_at.as_ref());
    is_rolled_back(service)
        && started.is_some_and(|at| to_system_time(at) >= instant(step.applied_ms))
}

/// Waits for the end of a rollback, so that the release's outcome says what runs.
fn follow_rollback(context: &Context<'_>, scene: Scene<'_>, step: &mut Step) {
    let status = scene.service.update_status.clone().unwrap_or_default();
    if !std::mem::replace(&mut step.is_reverted, true) {
        step.due_ms = unix_ms(scene.now);
        step.rollback_cause = match status.rollback_cause.as_str() {
            "" => "the update has failed".to_owned(),
            cause => cause.to_owned(),
        };
        let is_new =
            |task: &&Task| created_at(task) >= instant(step.applied_ms) && !scene.is_current(task);
        let failed = scene.tasks().filter(is_new).filter(|task| has_ended_by_itself(task));
        if let Some(task) = failed.max_by_key(|task| status_at(task)) {
            note_failure(step, task);
        }
    }
    let cause = step.rollback_cause.clone();
    let is_late = waited(scene.leader, step.due_ms, scene.now) > context.timeout;
    let (state, outcome) = match status.state() {
        UpdateState::RollbackStarted if !is_late => (step::State::Starting, "rolling back"),
        UpdateState::RollbackStarted => (step::State::Failed, "its rollback has not ended"),
        UpdateState::RollbackPaused => (step::State::Failed, "its rollback has failed too"),
        _ => (step::State::Failed, "it was rolled back"),
    };
    set(step, state, &format!("{cause}; {outcome}"));
}
