//! Changes the specification of a service: decides what becomes its previous one, and what a rollback restores.
//!
//! `docker stack deploy` first updates configs and secrets, and then every service. These steps count as one change,
//! so that one rollback undoes them all. Likewise, a change that replaces no task becomes a part of an unfinished
//! update: the version to roll back to stays the one before that update. Not here: checking a specification (the control
//! service).

mod anonymous_volumes;

use std::time::{Duration, SystemTime};

use swarm_proto::timestamp::{from_system_time, to_system_time};
use swarm_proto::v1::container_spec::PullOptions;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::update_config::FailureAction;
use swarm_proto::v1::update_status::UpdateState;
use swarm_proto::v1::{Node, Service, ServiceSpec, Task, TaskState, UpdateStatus, Version};
use swarm_store::{Object as _, Tables};
use swarm_task_rules::labels::http::guards;

pub use self::anonymous_volumes::keep_named_volumes;
use crate::defaults::{is_rolled_back, update_config};
use crate::dirty::{is_dirty, is_of_current_version, replaces_tasks};
use crate::options::scale::{Scale, replicas, set_replicas};
use crate::options::stack;
use crate::task::{has_ended_by_itself, is_runnable, status_at};
use crate::update::phase::UpdatePhase;
use crate::versions;

/// How long a deployment may take from a config to the service: the client may ask a registry for each of hundreds of
/// images.
const DEPLOY_MAX: Duration = Duration::from_secs(5 * 60);
/// How long the tasks wait for the deployment's update of their service. A new config may not work with the old image,
/// so they are replaced only once if that is possible.
const DEFERRAL: Duration = Duration::from_secs(10);

/// A task that has run this long shows that its version works, even if other tasks have failed.
const STEADY_AFTER: Duration = Duration::from_secs(60);

/// Applies a client's update.
pub fn update(tables: &Tables, service: &mut Service, mut spec: ServiceSpec, now: SystemTime) {
    versions::renew(tables, &mut spec, service.spec.as_ref());
    update_exactly(tables, service, spec, now);
}

/// Applies an update with the very versions of secrets and configs that it refers to.
pub fn update_exactly(
    tables: &Tables,
    service: &mut Service,
    mut spec: ServiceSpec,
    now: SystemTime,
) {
    let none = ServiceSpec::default();
    let current = service.spec.as_ref().unwrap_or(&none);
    let is_same = match (Scale::of(&spec), replicas(&spec).zip(replicas(current))) {
        (Some(_), Some((wanted, has))) => {
            // The load decides the number of replicas, so the comparison leaves that number out.
            set_replicas(&mut spec, has);
            let is_same = spec == *current;
            // A stack file doesn't know the load.
            let is_kept = stack(spec.annotations.as_ref()).is_some() && (1..has).contains(&wanted);
            set_replicas(&mut spec, if is_kept { has } else { wanted });
            is_same
        }
        _ => spec == *current,
    };
    let is_deploying = is_deploying(service, now);
    if is_deploying && spec == *current {
        // If the new config has already paused the update, it stays paused.
        service.deploy_began_at = None;
        return;
    }
    let is_amendment =
        !is_deploying && !replaces_tasks(current, &spec) && is_unfinished(tables, service);
    if is_amendment && let Some(wanted) = new_replicas(current, &spec) {
        let is_only_scaled = has_same_settings(current, &spec);
        // A rollback undoes the update, but not the scaling.
        service.previous_spec.iter_mut().for_each(|previous| set_replicas(previous, wanted));
        if is_only_scaled {
            // The version and the update status stay, so that scaling neither restarts nor resumes the update.
            service.spec = Some(spec);
            service.spec_replaced_at = Some(Version { index: service.version() });
            return;
        }
    }
    // During a rollback, the previous specification is the one that has failed.
    let keeps_previous = is_same || is_deploying || (is_amendment && !is_rolled_back(service));
    replace_spec(tables, service, spec, keeps_previous, now);
    service.is_spec_repeated = is_same;
    anonymous_volumes::keep_for_rollback(service);
}

/// The specifications whose secrets, configs and networks are in use: the current one, and the previous one while an
/// update may roll back by itself or has paused after a failure.
pub fn specs_in_use<'a>(
    tables: &Tables,
    service: &'a Service,
) -> impl Iterator<Item = &'a ServiceSpec> + use<'a> {
    let is_automatic = update_config(service, false).failure_action() == FailureAction::Rollback;
    let may_roll_back = !is_rolled_back(service)
        && (UpdatePhase::recorded(service) == UpdatePhase::Paused
            || (is_automatic && is_unfinished(tables, service)));
    service.spec.iter().chain(service.previous_spec.as_ref().filter(|_| may_roll_back))
}

/// Whether a task of an earlier version runs, or is meant to. Even an update that has completed can leave such tasks.
///
/// On a node that is down, only a task that is meant to run counts, since it serves again if the node returns.
pub fn has_outgoing_tasks(tables: &Tables, service: &Service) -> bool {
    let is_up = |task: &Task| tables.get::<Node>(&task.node_id).is_none_or(|node| !node.is_down());
    // A task gets requests a moment before the leader learns that it runs.
    let may_serve = |task: &Task| task.state() >= TaskState::Starting && is_up(task);
    tables.tasks_by_service(&service.id).any(|task| {
        !task.has_ended()
            && (is_runnable(task) || may_serve(task))
            && !is_of_current_version(service, task)
    })
}

/// Notes the guards of the specification that is about to be replaced, for its tasks.
fn retain_guards(service: &mut Service) {
    if let Some(annotations) = service.spec.as_ref().and_then(|spec| spec.annotations.as_ref()) {
        guards::retain(&mut service.retained_guards, &annotations.labels);
    }
}

/// Whether an update or a rollback is running or paused, or is about to begin.
fn is_unfinished(tables: &Tables, service: &Service) -> bool {
    if service.update_status.is_some() {
        return UpdatePhase::recorded(service) != UpdatePhase::Settled;
    }
    // A new specification clears the status. Until its update begins, only outdated tasks show that one is due.
    let mut tasks = tables.tasks_by_service(&service.id).filter(|task| is_runnable(task));
    service.job_status.is_none()
        && tasks
            .any(|task| is_dirty(service, task, tables.get::<Node>(&task.node_id).map(|it| &**it)))
}

/// The number of replicas in `new`, if `old` has another.
fn new_replicas(old: &ServiceSpec, new: &ServiceSpec) -> Option<u64> {
    replicas(new).filter(|wanted| replicas(old) != Some(*wanted))
}

/// Whether two specifications, of which the second replaces no task of the first, differ only in their replicas.
fn has_same_settings(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    // The `docker` command fills in an empty placement for a missing one.
    let placement = |spec: &ServiceSpec| {
        spec.task.as_ref().and_then(|task| task.placement.clone()).unwrap_or_default()
    };
    old.annotations == new.annotations
        && old.update == new.update
        && old.rollback == new.rollback
        && placement(old) == placement(new)
        && credentials(old) == credentials(new)
}

fn credentials(spec: &ServiceSpec) -> Option<&PullOptions> {
    match spec.task.as_ref()?.runtime.as_ref()? {
        Runtime::Container(container) => container.pull_options.as_ref(),
        _ => None,
    }
}

/// Exchanges the specification with the previous one, if there is one.
pub fn roll_back(service: &mut Service, now: SystemTime) {
    let Some(undone) = restore_previous(service) else { return };
    (service.previous_spec, service.previous_spec_version) = undone;
    service.update_status = Some(UpdateStatus {
        state: UpdateState::RollbackStarted.into(),
        started_at: Some(from_system_time(now)),
        message: "manually requested rollback".to_owned(),
        ..UpdateStatus::default()
    });
}

/// Undoes an update that has failed. The service must have a previous specification.
pub fn abandon(service: &mut Service, message: String) {
    let Some(status) = &mut service.update_status else { return };
    status.set_state(UpdateState::RollbackStarted);
    status.message = message;
    restore_previous(service);
}

/// Undoes an update for a cause that the exits of its tasks don't show, such as errors of a site or a silent port.
pub fn abandon_because(service: &mut Service, cause: &str) {
    abandon(service, format!("update rolled back, because {cause}"));
    cause.clone_into(&mut service.update_status.get_or_insert_default().rollback_cause);
}

/// Tells a service that its last update has failed. Returns whether it rolls back, which it does if its configuration
/// says so and the previous version has worked.
pub(crate) fn fail_update(service: &mut Service, cause: &str, now: SystemTime) -> bool {
    let rolls_back = update_config(service, false).failure_action() == FailureAction::Rollback
        && service.previous_spec.is_some()
        && service.has_previous_spec_worked == Some(true)
        && UpdatePhase::recorded(service) != UpdatePhase::Paused;
    if rolls_back {
        let status = service.update_status.get_or_insert_default();
        status.started_at.get_or_insert(from_system_time(now));
        status.completed_at = None;
        abandon_because(service, cause);
    }
    rolls_back
}

/// Makes the previous specification the current one, and returns what it replaces. A service that scales by load keeps
/// its replicas.
pub(crate) fn restore_previous(
    service: &mut Service,
) -> Option<(Option<ServiceSpec>, Option<Version>)> {
    let mut previous = service.previous_spec.take()?;
    retain_guards(service);
    let scaled = service.spec.as_ref().filter(|spec| Scale::of(spec).is_some());
    if let Some(has) = scaled.and_then(replicas).filter(|_| Scale::of(&previous).is_some()) {
        set_replicas(&mut previous, has);
    }
    // Clients that read the service before have not seen this specification.
    service.spec_replaced_at = Some(Version { index: service.version() });
    service.deploy_began_at = None;
    service.is_spec_repeated = false;
    service.has_previous_spec_worked = None;
    let version =
        std::mem::replace(&mut service.spec_version, service.previous_spec_version.take());
    Some((service.spec.replace(previous), version))
}

/// Replaces the specification, and unless `keeps_previous` makes the old one the previous one.
pub(crate) fn replace_spec(
    tables: &Tables,
    service: &mut Service,
    spec: ServiceSpec,
    keeps_previous: bool,
    now: SystemTime,
) {
    if !keeps_previous {
        service.has_previous_spec_worked = Some(works(tables, service, now));
    }
    if !service.retained_guards.is_empty() && !has_outgoing_tasks(tables, service) {
        service.retained_guards.clear();
    }
    retain_guards(service);
    let seen = service.version();
    // A specification has the version that the service had before. One transaction may write two of them.
    let used = [service.spec_version, service.previous_spec_version].into_iter().flatten();
    let index = used.map(|version| version.index + 1).fold(seen, u64::max);
    let old = (service.spec.replace(spec), service.spec_version.replace(Version { index }));
    if !keeps_previous {
        (service.previous_spec, service.previous_spec_version) = old;
    }
    service.spec_replaced_at = Some(Version { index: seen });
    service.is_spec_repeated = false;
    // Without a status, the orchestrator begins a new update even if the last one has paused.
    service.update_status = None;
    service.deploy_began_at = None;
}

/// Whether a task of the service's current specification runs, and not just between two crashes.
fn works(tables: &Tables, service: &Service, now: SystemTime) -> bool {
    let current =
        || tables.tasks_by_service(&service.id).filter(|task| is_of_current_version(service, task));
    let is_unready = |task: &Task| task.status.as_ref().is_some_and(|status| status.is_unready);
    let serving = || current().filter(|task| task.is_running() && !is_unready(task));
    serving().any(|task| status_at(task) + STEADY_AFTER <= now)
        || (serving().next().is_some() && !current().any(|task| has_ended_by_itself(task)))
}

/// Whether a deployment has changed a config or secret of the service, and is still expected to update the service.
pub(crate) fn is_deploying(service: &Service, now: SystemTime) -> bool {
    // The clock of the last leader may have been ahead.
    let is_recent = |at: SystemTime| now < at + DEPLOY_MAX && at < now + DEPLOY_MAX;
    service.deploy_began_at.as_ref().map(to_system_time).is_some_and(is_recent)
}

/// Until when the service's tasks wait for the rest of a deployment; `None` if they don't.
pub(crate) fn deferred_until(service: &Service, now: SystemTime) -> Option<SystemTime> {
    let began = to_system_time(service.deploy_began_at.as_ref()?);
    let is_job = service.job_status.is_some();
    (!is_job && (began..began + DEFERRAL).contains(&now)).then(|| began + DEFERRAL)
}
