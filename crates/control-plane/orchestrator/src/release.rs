//! Releases: gives the services of a stack their new specifications in order, and decides whether the stack serves.
//!
//! ```text
//!  PENDING ──► (BLOCKED) ──► STARTING ──► WATCHED ──► DONE      all steps DONE at once: the stack is deployed
//!                                │           └─ dependants begin
//!                                └──► FAILED: running steps end, and no other begins
//! ```
//!
//! `begin` gives a service its specification, `progress` judges the service from then on, and `watch` records that in the
//! step. A dependant that only needs a service's start begins as soon as that service's tasks have started
//! (`started`).
//!
//! All progress is in the store, so a new leader continues where the last one was. A release stops no task itself: the
//! orchestrator updates and rolls back each service as usual. SwarmKit has no equivalent.
//!
//! # Invariants
//!
//! - A stack has one running release at most.
//! - A release ends as deployed only at a moment when every service that it has a step for runs its specification.
//! - No step replaces or removes a running job, or a task with data that is still starting (`guard`).
//! - New data of a secret or config reaches a service only through that service's step (`files`).

pub mod access;
mod begin;
mod census;
pub mod changes;
mod data;
pub mod files;
mod guard;
pub mod history;
pub mod placement;
mod ports;
mod progress;
pub mod removal;
mod scene;
mod started;
pub mod taken_ports;
pub mod volumes;
mod watch;

use std::time::{Duration, SystemTime};

use swarm_proto::releases::{Content, Release, ServiceContent, Step, release, step};
use swarm_proto::reports::NodeReport;
use swarm_proto::timestamp::unix_ms;
use swarm_proto::v1::ServiceSpec;
use swarm_store::{Error, Tables, Transaction, releases};

pub use begin::is_left_by_rollback;
pub use data::runs_again_on_new_data;
pub(crate) use scene::may_be_one_off;

/// Secrets and configs that did not fit into a release's first transaction follow within seconds.
const FILES_DELAY_MAX: Duration = Duration::from_secs(60);

/// What a release needs of the leading manager besides the tables.
pub trait Leader {
    /// The latest report of a node, if this leader has one.
    fn report(&self, node_id: &str) -> Option<NodeReport>;

    /// How long this manager has led, and so collected reports.
    fn time_in_office(&self) -> Duration;

    /// Creates or updates the service of this name, with the checks of a client's request. Returns warnings.
    ///
    /// # Errors
    /// Why the specification is refused. The service is unchanged then.
    fn put_service(
        &self,
        transaction: &mut Transaction<'_>,
        spec: ServiceSpec,
        rerun: Rerun,
    ) -> Result<Vec<String>, Refusal>;
}

/// Why a part of a release can't be carried out, in words for users.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Refusal(pub String);

/// Whether the update of a job runs that job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rerun {
    /// Its schedule and its label `swarm.rerun` decide.
    AsLabelled,
    /// It runs.
    Always,
    /// It only gets its specification.
    Never,
}

/// What the steps of one release share.
struct Context<'a> {
    leader: &'a dyn Leader,
    content: &'a Content,
    timeout: Duration,
    is_rollback: bool,
}

/// Takes a running release as far as it can go now. Returns whether it still runs.
///
/// # Errors
/// The store's error. The transaction must then be dropped.
pub fn advance(
    transaction: &mut Transaction<'_>,
    leader: &dyn Leader,
    stack: &str,
    number: u64,
) -> Result<bool, Error> {
    let stored = releases::get(transaction, stack, number);
    let Some(stored) = stored.filter(|release| release.state() == release::State::Running) else {
        return Ok(false);
    };
    let content = releases::content(transaction, stack, number).unwrap_or_default();
    let mut release = stored.clone();
    let context = Context {
        leader,
        content: &content,
        timeout: Duration::from_millis(release.timeout_ms),
        is_rollback: release.rollback_to != 0,
    };
    release.steps.iter_mut().for_each(|step| date_back(step, transaction.now()));
    for step in release.steps.iter_mut().filter(|step| is_observed(step)) {
        watch::follow(transaction, &context, step)?;
    }
    match files::first_missing(transaction, &content) {
        None => begin_due_steps(transaction, &context, &mut release)?,
        Some(_) if waited(leader, release.started_ms, transaction.now()) < FILES_DELAY_MAX => {}
        Some(name) => release.error = format!("the secret or config {name} is missing"),
    }
    if let Some(outcome) = outcome(&release) {
        finish(transaction, &context, &mut release, outcome)?;
    }
    if release != stored {
        put(transaction, &release)?;
    }
    Ok(release.state() == release::State::Running)
}

/// Stores a release's progress.
///
/// # Errors
/// The store's error.
pub fn put(transaction: &mut Transaction<'_>, release: &Release) -> Result<(), Error> {
    releases::put(transaction, release).into_iter().try_for_each(|write| transaction.write(write))
}

/// The name in a specification.
pub fn name_of(spec: &ServiceSpec) -> &str {
    spec.annotations.as_ref().map_or("", |annotations| &annotations.name)
}

/// What a release wants of the service with this name.
pub fn service_in<'a>(content: &'a Content, name: &str) -> Option<&'a ServiceContent> {
    content
        .services
        .iter()
        .find(|service| service.spec.as_ref().is_some_and(|spec| name_of(spec) == name))
}

/// Moves a step's times that lie in the future to the present. An earlier leader's clock may have been ahead, which would
/// put off the step's deadlines by as much.
fn date_back(step: &mut Step, now: SystemTime) {
    let Step { due_ms, applied_ms, obstructed_ms, first_failure_ms, .. } = step;
    for time in [due_ms, applied_ms, obstructed_ms, first_failure_ms] {
        *time = unix_ms(now).min(*time);
    }
}

/// A step that is done is judged again too, so that all services serve at the same time in the end.
fn is_observed(step: &Step) -> bool {
    step.applied_ms != 0 && step.state() != step::State::Failed
}

fn has_failed(release: &Release) -> bool {
    !release.error.is_empty()
        || release.steps.iter().any(|step| step.state() == step::State::Failed || step.is_reverted)
}

fn begin_due_steps(
    transaction: &mut Transaction<'_>,
    context: &Context<'_>,
    release: &mut Release,
) -> Result<(), Error> {
    for index in 0..release.steps.len() {
        let step = &release.steps[index];
        if !matches!(step.state(), step::State::Pending | step::State::Blocked) {
            continue;
        }
        if release.is_stopping || has_failed(release) {
            release.steps[index].set_state(step::State::Pending);
        } else if is_due(transaction, context, release, step) && !transaction.is_full() {
            let mut step = step.clone();
            begin::attempt(transaction, context, release, &mut step)?;
            release.steps[index] = step;
        }
    }
    Ok(())
}

/// Whether all services that a step waits for are healthy, or have started if the step needs no more than that.
fn is_due(
    transaction: &Transaction<'_>,
    context: &Context<'_>,
    release: &Release,
    step: &Step,
) -> bool {
    let mut awaited = release.steps.iter().filter(|other| step.after.contains(&other.service));
    awaited.all(|other| match other.state() {
        step::State::Watched | step::State::Done => true,
        step::State::Starting if step.after_start.contains(&other.service) => {
            started::has_started(transaction, context, other)
        }
        _ => false,
    })
}

/// How the release ends; `None` while it goes on.
fn outcome(release: &Release) -> Option<release::State> {
    use step::State::{Blocked, Done, Starting, Watched};
    let states = || release.steps.iter().map(Step::state);
    if states().any(|state| matches!(state, Blocked | Starting | Watched)) {
        None
    } else if has_failed(release) {
        Some(release::State::Failed)
    } else if states().all(|state| state == Done) {
        Some(release::State::Deployed)
    } else {
        release.is_stopping.then_some(release::State::Stopped)
    }
}

fn finish(
    transaction: &mut Transaction<'_>,
    context: &Context<'_>,
    release: &mut Release,
    outcome: release::State,
) -> Result<(), Error> {
    release.set_state(outcome);
    release.ended_ms = unix_ms(transaction.now());
    if outcome != release::State::Deployed {
        return Ok(());
    }
    files::publish_all(transaction, context.content)?;
    if let Some(obstacle) = removal::remove_rest(transaction, context, release)? {
        release.set_state(release::State::Failed);
        release.error = obstacle;
    }
    Ok(())
}

/// The names of the services that one depends on, directly or through others.
fn dependencies<'a>(content: &'a Content, name: &str) -> Vec<&'a str> {
    let direct = |name: &str| service_in(content, name).map_or(&[][..], |service| &service.after);
    let mut found: Vec<&str> = Vec::new();
    let mut open: Vec<&String> = direct(name).iter().collect();
    while let Some(next) = open.pop() {
        if !found.contains(&next.as_str()) {
            found.push(next);
            open.extend(direct(next));
        }
    }
    found.sort_unstable();
    found
}

/// The step of an earlier release that last gave this service a specification, among those that `counts` accepts.
fn last_step(
    content: &Content,
    tables: &Tables,
    name: &str,
    counts: fn(&Step) -> bool,
) -> Option<Step> {
    let releases = releases::of_stack(tables, &content.stack).into_iter().rev();
    let earlier = releases.filter(|release| release.number < content.number);
    let mut steps = earlier.flat_map(|release| release.steps);
    steps.find(|step| step.service == name && step.applied_ms != 0 && counts(step))
}

/// How long this leader has waited since an instant in milliseconds. A new leader begins each wait again, since it has
/// not heard from the nodes yet, and nothing could progress while there was none.
fn waited(leader: &dyn Leader, unix_ms: i64, now: SystemTime) -> Duration {
    now.duration_since(instant(unix_ms)).unwrap_or_default().min(leader.time_in_office())
}

fn instant(unix_ms: i64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(unix_ms.unsigned_abs())
}
