//! Begins a step whose turn has come: waits for what must not be stopped, and gives the service its specification.
//!
//! # Rules
//!
//! 1. A step fails if somebody else has changed or removed its service since the release was accepted. A user may scale or
//!    remove a service whose step is blocked, though.
//! 2. A step that would stop tasks waits for those that `guard` protects, and for running jobs that depend on the service.
//! 3. A job or a one-off runs again if a service that it depends on has other data than at its last run.
//! 4. Any other service whose tasks have ended for good is started again.
//! 5. A rollback runs no job and no one-off.

use std::time::{Duration, SystemTime};

use swarm_base::shown;
use swarm_proto::releases::{Release, ServiceContent, Step, step};
use swarm_proto::timestamp::{to_system_time, unix_ms};
use swarm_proto::v1::{FirstNode, Service, ServiceSpec, Task};
use swarm_store::{Error, Object as _, Tables, Transaction, releases};
use swarm_task_rules::labels::features::group::GROUP;

use super::changes::{self, Part};
use super::scene::{Nature, Scene, is_alive, slots};
use super::{Context, Rerun, data, files, guard, name_of, removal, service_in, waited};
use crate::options::keeps_run;
use crate::task::{created_at, has_ended_by_itself, is_complete, is_wanted, status_at};

/// If no release has seen a program run, it counts as a one-off when it has exited this soon after its task was created.
const ONE_OFF_MAX: Duration = Duration::from_secs(30);

/// What to do about a step now.
enum Decision {
    Wait(String),
    Fail(String),
    /// The step is done without touching the service.
    Skip(&'static str),
    /// The service is only judged.
    Observe,
    Apply(Application),
}

struct Application {
    spec: Box<ServiceSpec>,
    rerun: Rerun,
    is_unchanged: bool,
}

/// Applies a step whose turn has come, or records in the step why that is not possible.
pub(super) fn attempt(
    transaction: &mut Transaction<'_>,
    context: &Context<'_>,
    release: &Release,
    step: &mut Step,
) -> Result<(), Error> {
    let now = transaction.now();
    if step.due_ms == 0 {
        step.due_ms = unix_ms(now);
    }
    let mut decision = decide(transaction, context, step);
    if let Decision::Apply(application) = &decision
        && let Some(reason) = make_way(transaction, context, release, step, &application.spec)?
    {
        decision = Decision::Wait(reason);
    }
    let (state, message) = match decision {
        Decision::Wait(reason) if waited(context.leader, step.due_ms, now) > context.timeout => (
            step::State::Failed,
            format!("was not updated within {}, since {reason}", shown(context.timeout)),
        ),
        Decision::Wait(reason) => (step::State::Blocked, format!("waits, since {reason}")),
        Decision::Fail(reason) => (step::State::Failed, reason),
        Decision::Skip(reason) => (step::State::Done, reason.to_owned()),
        Decision::Observe => return observe(transaction, context, step, true),
        Decision::Apply(application) => return apply(transaction, context, step, application),
    };
    step.set_state(state);
    step.message = message;
    Ok(())
}

fn decide(transaction: &Transaction<'_>, context: &Context<'_>, step: &Step) -> Decision {
    let tables = transaction.tables();
    let Some(wanted) = service_in(context.content, &step.service) else {
        return Decision::Fail("the release has lost its specification".to_owned());
    };
    let spec = Box::new(wanted.spec.clone().unwrap_or_default());
    let Some(service) = tables.by_name::<Service>(&step.service) else {
        // A user may remove a service that blocks its step.
        if wanted.judged_spec.is_some() && step.state() != step::State::Blocked {
            return Decision::Fail("was removed during the release".to_owned());
        }
        if context.is_rollback && Nature::of(Some(&spec)) == Nature::Job {
            return Decision::Skip("is not created again, since a rollback runs no job");
        }
        return Decision::Apply(Application {
            spec,
            rerun: Rerun::AsLabelled,
            is_unchanged: false,
        });
    };
    if was_changed_meanwhile(wanted, service, step) {
        return Decision::Fail("was changed by somebody else during the release".to_owned());
    }
    let scene = Scene { tables, leader: context.leader, service, now: transaction.now() };
    match scene.nature() {
        _ if wanted.is_left_alone => decide_without_running(context, scene),
        Nature::Job => decide_for_job(context, scene, spec),
        _ => decide_for_service(context, scene, spec),
    }
}

/// Whether the service differs from the one that the release was judged against.
fn was_changed_meanwhile(wanted: &ServiceContent, service: &Service, step: &Step) -> bool {
    let Some((judged, present)) = wanted.judged_spec.as_ref().zip(service.spec.as_ref()) else {
        return true;
    };
    // A user may scale down a service that blocks its step.
    let is_expected = |part: &Part| *part == Part::Replicas && step.state() == step::State::Blocked;
    !changes::between(judged, present).iter().all(is_expected)
}

/// Decides for an admin's job in a deployer's release, which must not run it. Its dependants need its outcome all the same.
fn decide_without_running(context: &Context<'_>, scene: Scene<'_>) -> Decision {
    if context.is_rollback {
        let skip = Decision::Skip("is left as it is, since a rollback runs no job");
        guard::objection(context, scene).map_or(skip, Decision::Wait)
    } else if scene.nature() == Nature::Job && has_new_data(context, scene) {
        Decision::Fail("must run again on new data, which only an admin may let it do".to_owned())
    } else {
        Decision::Observe
    }
}

fn decide_for_job(context: &Context<'_>, scene: Scene<'_>, mut spec: Box<ServiceSpec>) -> Decision {
    keep_force_count(scene.service, &mut spec, false);
    if context.is_rollback {
        // The earlier version of its dependants must not start on data that a later migration is still changing.
        if let Some(reason) = guard::objection(context, scene) {
            return Decision::Wait(reason);
        }
        if is_left_by_rollback(scene.tables, &context.content.stack, scene.service.name()) {
            return Decision::Skip("is left as it is, since a rollback runs no job");
        }
        return Decision::Apply(Application { spec, rerun: Rerun::Never, is_unchanged: true });
    }
    let rerun = if has_new_data(context, scene) { Rerun::Always } else { Rerun::AsLabelled };
    let is_unchanged = rerun != Rerun::Always && keeps_run(scene.tables, scene.service, &spec);
    match guard::objection(context, scene).filter(|_| !is_unchanged) {
        Some(reason) => Decision::Wait(reason),
        None => Decision::Apply(Application { spec, rerun, is_unchanged }),
    }
}

fn decide_for_service(
    context: &Context<'_>,
    scene: Scene<'_>,
    mut spec: Box<ServiceSpec>,
) -> Decision {
    let is_one_off = has_done_its_work(context, scene);
    let name = scene.service.name();
    if context.is_rollback
        && (is_one_off || is_left_by_rollback(scene.tables, &context.content.stack, name))
    {
        return Decision::Skip("is left as it is, since a rollback runs no one-off");
    }
    let mut parts = changes::between(&scene.service.spec.clone().unwrap_or_default(), &spec);
    parts.retain(|part| part.concerns_tasks());
    // `docker compose up` starts stopped containers too.
    let is_stopped = |task: &Task| !is_wanted(task) && has_ended_by_itself(task);
    let restarts = match scene.nature() {
        Nature::ScheduledJob => false,
        _ if is_one_off => has_new_data(context, scene),
        _ => scene.slots().into_iter().any(is_stopped),
    };
    keep_force_count(scene.service, &mut spec, restarts);
    let stops_tasks = scene.nature() != Nature::ScheduledJob && (restarts || !parts.is_empty());
    if stops_tasks
        && let Some(reason) = guard::objection(context, scene)
            .or_else(|| dependent_job(context, scene, name_of(&spec)))
    {
        return Decision::Wait(reason);
    }
    Decision::Apply(Application { spec, rerun: Rerun::AsLabelled, is_unchanged: !stops_tasks })
}

/// Whether a rollback must not give this service its earlier specification, because that would run it: a one-off that is
/// no job, or a job whose last run has not completed.
pub fn is_left_by_rollback(tables: &Tables, stack: &str, name: &str) -> bool {
    let Some(service) = tables.by_name::<Service>(name) else { return false };
    match Nature::of(service.spec.as_ref()) {
        Nature::Job => !slots(tables, service).into_iter().all(is_complete),
        Nature::Program => {
            let steps =
                releases::of_stack(tables, stack).into_iter().flat_map(|release| release.steps);
            let mut done = steps.filter(|step| {
                step.service == name && step.applied_ms != 0 && step.state() == step::State::Done
            });
            // A slow one-off exits only after its release has ended.
            let has_exited_again = |task: &Task| {
                is_complete(task) && !is_wanted(task) && guard::follows_exit(tables, task)
            };
            done.next_back().is_some_and(|step| step.has_exited)
                || slots(tables, service).into_iter().any(has_exited_again)
        }
        Nature::Server | Nature::ScheduledJob => false,
    }
}

/// Why the service with this name must wait for a job or a one-off that depends on it, and that an earlier release may have
/// started.
fn dependent_job(context: &Context<'_>, scene: Scene<'_>, name: &str) -> Option<String> {
    let specs = context.content.services.iter().filter_map(|service| service.spec.as_ref());
    specs.map(name_of).find_map(|other| {
        let job = Scene { service: scene.tables.by_name::<Service>(other)?, ..scene };
        let runs_once = job.nature() == Nature::Job || guard::is_running_one_off(context, job);
        if runs_once && super::dependencies(context.content, other).contains(&name) {
            guard::objection(context, job)
        } else {
            None
        }
    })
}

/// Whether a service that is no job has exited with status 0, and was never meant to keep running.
fn has_done_its_work(context: &Context<'_>, scene: Scene<'_>) -> bool {
    let slots = scene.slots();
    let has_exited = |task: &&Task| is_complete(task) && !is_wanted(task);
    if scene.nature() != Nature::Program || slots.is_empty() || !slots.iter().all(has_exited) {
        return false;
    }
    match last_done(context, scene) {
        Some(step) => step.has_exited,
        None => slots.iter().all(|task| status_at(task) < created_at(task) + ONE_OFF_MAX),
    }
}

/// Whether a dependency has other data than at the one-off's last run.
fn has_new_data(context: &Context<'_>, scene: Scene<'_>) -> bool {
    let name = scene.service.name();
    match data::has_changed(context.content, scene.tables, name) {
        Some(has_changed) => has_changed,
        // No release has run it, so only the age of the services tells.
        None => {
            let ran_at = scene.tasks().map(created_at).max();
            let mut with_data = super::dependencies(context.content, name);
            with_data.retain(|name| data::has_data(scene.tables, name));
            with_data.into_iter().any(|name| service_created_at(scene.tables, name) > ran_at)
        }
    }
}

fn service_created_at(tables: &Tables, name: &str) -> Option<SystemTime> {
    let meta = tables.by_name::<Service>(name)?.meta.as_ref()?;
    meta.created_at.as_ref().map(to_system_time)
}

fn last_done(context: &Context<'_>, scene: Scene<'_>) -> Option<Step> {
    let name = scene.service.name();
    super::last_step(context.content, scene.tables, name, |step| step.state() == step::State::Done)
}

/// Gives `spec` the service's count of forced updates, since another value replaces its tasks. `forces` asks for just that.
fn keep_force_count(service: &Service, spec: &mut ServiceSpec, forces: bool) {
    let count = service.task_spec().map_or(0, |task| task.force_update);
    spec.task.get_or_insert_default().force_update = count.wrapping_add(forces.into());
}

/// Removes the services that are in a step's way. Returns why the step must wait.
fn make_way(
    transaction: &mut Transaction<'_>,
    context: &Context<'_>,
    release: &Release,
    step: &mut Step,
    spec: &ServiceSpec,
) -> Result<Option<String>, Error> {
    let tables = &transaction.tables().clone();
    for service in removal::in_the_way(tables, release, spec) {
        let scene = Scene { tables, leader: context.leader, service, now: transaction.now() };
        if let Some(reason) = guard::objection(context, scene) {
            return Ok(Some(reason));
        }
        transaction.delete::<Service>(&service.id)?;
        step.displaced_ids.push(service.id.clone());
    }
    let displaced = release.steps.iter().chain([&*step]).flat_map(|step| &step.displaced_ids);
    let mut tasks = displaced.flat_map(|id| tables.tasks_by_service(id));
    let is_stopping = tasks.any(|task| is_alive(tables, task));
    Ok(is_stopping.then(|| "a removed service is still stopping".to_owned()))
}

fn apply(
    transaction: &mut Transaction<'_>,
    context: &Context<'_>,
    step: &mut Step,
    Application { spec, rerun, is_unchanged }: Application,
) -> Result<(), Error> {
    files::publish_for(transaction, context.content, &spec)?;
    if let Err(refusal) = context.leader.put_service(transaction, *spec, rerun) {
        step.set_state(step::State::Failed);
        step.message = format!("was refused: {refusal}");
        return Ok(());
    }
    let wanted = service_in(context.content, &step.service);
    set_first_node(transaction, &step.service, wanted.map_or("", |wanted| &wanted.first_node_id))?;
    if rerun != Rerun::Never && !context.is_rollback {
        step.data_digest = data::digest(context.content, transaction, &step.service);
    }
    observe(transaction, context, step, is_unchanged)
}

/// Begins to follow a service that has the release's specification.
fn observe(
    transaction: &mut Transaction<'_>,
    context: &Context<'_>,
    step: &mut Step,
    is_unchanged: bool,
) -> Result<(), Error> {
    let service = transaction.by_name::<Service>(&step.service);
    step.service_id = service.map_or_default(|service| service.id.clone());
    step.applied_ms = unix_ms(transaction.now());
    step.due_ms = step.applied_ms;
    step.is_unchanged = is_unchanged;
    step.set_state(step::State::Starting);
    step.message.clear();
    // An unchanged service may serve at once, and its dependants need not wait for the next round.
    if is_unchanged {
        super::watch::follow(transaction, context, step)?;
    }
    Ok(())
}

/// Tells the scheduler where the service's data is, or for an empty ID that its slots know that.
pub(super) fn set_first_node(
    transaction: &mut Transaction<'_>,
    name: &str,
    node_id: &str,
) -> Result<(), Error> {
    let Some(service) = transaction.by_name::<Service>(name) else { return Ok(()) };
    let group = service.annotations().and_then(|annotations| annotations.labels.get(GROUP));
    let first_node = group
        .filter(|_| !node_id.is_empty())
        .map(|group| Box::new(FirstNode { node_id: node_id.to_owned(), group: group.clone() }));
    if service.first_node == first_node {
        return Ok(());
    }
    let service = Service { first_node, ..Service::clone(service) };
    transaction.update(service)
}
