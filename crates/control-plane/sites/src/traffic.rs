//! Adds up the proxies' reports in the leader's memory, and rolls back the updates that `trial` finds to fail.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant, SystemTime};

use swarm_orchestrator::{is_dirty, revise};
use swarm_proto::proxy::{BackendTraffic, Traffic};
use swarm_proto::reports::{Outcomes, RouteTraffic, SiteTrouble};
use swarm_proto::stack::STACK_LABEL;
use swarm_proto::timestamp::to_system_time;
use swarm_proto::v1::update_status::UpdateState;
use swarm_proto::v1::{Node, Service, Task, TaskState, Version};
use swarm_store::{Error, Tables, Transaction, releases};
use swarm_task_rules::endpoints::places;
use swarm_task_rules::labels::http::MAX_ERRORS;

use crate::health::{self, Healths};
use crate::routes::{self, Routes};
use crate::trial::{NO_TASK, Trial};
use crate::verdict::{self, SiteVerdict};

/// Older errors say nothing about the present.
const RECENT: Duration = Duration::from_mins(5);
/// A verdict that was not recorded, as after a change by hand, is offered again after this time.
const VERDICT_INTERVAL: Duration = Duration::from_secs(10);

/// What the proxies have reported.
#[derive(Default)]
pub struct Ledger {
    routes: HashMap<String, RouteTraffic>,
    healths: Healths,
    /// By the ID of the service.
    trials: HashMap<String, Trial>,
    /// The last verdict on each route, and when it was given.
    verdicts: HashMap<String, (SiteVerdict, Instant)>,
}

/// What the leader must write after a proxy's report.
pub struct Consequences {
    /// They must be rolled back.
    pub failed_updates: Vec<FailedUpdate>,
    /// They must be recorded.
    pub verdicts: Vec<SiteVerdict>,
}

/// An update whose tasks answer with too many errors.
pub struct FailedUpdate {
    service_id: String,
    version: Option<Version>,
    cause: String,
}

impl Ledger {
    pub(crate) fn of(&self, route: &str) -> Option<RouteTraffic> {
        self.routes.get(route).cloned()
    }

    /// The trouble of a route, unless its tasks were replaced.
    pub(crate) fn trouble(
        &self,
        tables: &Tables,
        service: &Service,
        route: &str,
        now: Instant,
    ) -> Option<SiteTrouble> {
        let running: Vec<&Task> = tables
            .tasks_by_service(&service.id)
            .filter(|task| !task.has_ended() && task.desired_state() <= TaskState::Running)
            .map(|task| &**task)
            .collect();
        let mut trouble = self.healths.trouble(
            route,
            &service.id,
            |trouble, is_repeated| still_stands(trouble, is_repeated, &running),
            now,
        )?;
        for outcomes in &mut trouble.tasks {
            let task = task_at(&running, outcomes.address);
            outcomes.task_id = task.map_or_default(|task| task.id.clone());
        }
        Some(trouble)
    }

    /// Adds the report of a node's proxy.
    pub fn add(
        &mut self,
        tables: &Tables,
        node_id: &str,
        traffic: Traffic,
        now: Instant,
    ) -> Consequences {
        let known = self.routes.len();
        let has_samples = !traffic.health.is_empty();
        let mut services = HashMap::<_, Vec<_>>::new();
        for (name, counts) in traffic.routes {
            self.routes.entry(name).or_default().add(&counts);
        }
        let mut verdicts = Vec::new();
        for (name, health) in traffic.health {
            self.routes.entry(name.clone()).or_default();
            services.entry(health.service_id.clone()).or_default();
            let service = tables.get::<Service>(&health.service_id);
            let served = (!health.served_paths.is_empty()).then(|| health::sum(&health.tasks));
            self.healths.add(name.clone(), node_id, health, now);
            verdicts.extend(service.and_then(|it| self.verdict(tables, it, name, served, now)));
        }
        // Routes that no longer exist are forgotten whenever a new one appears, which bounds the memory.
        if self.routes.len() > known {
            let names: HashSet<_> = Routes::of(tables).0.keys().map(ToString::to_string).collect();
            self.routes.retain(|name, _| names.contains(name));
            self.healths.retain(|name| names.contains(name));
            self.verdicts.retain(|name, _| names.contains(name));
        }
        self.trials.retain(|id, _| tables.get::<Service>(id).is_some());
        for backend in traffic.backends {
            services.entry(backend.service_id.clone()).or_default().push(backend);
        }
        let judged = services.iter().filter_map(|(id, backends)| {
            self.judge(tables, tables.get::<Service>(id)?, backends, has_samples, now)
        });
        Consequences { failed_updates: judged.collect(), verdicts }
    }

    /// What the latest release of a service's stack does not know yet of one of its routes.
    fn verdict(
        &mut self,
        tables: &Tables,
        service: &Service,
        route: String,
        served: Option<Outcomes>,
        now: Instant,
    ) -> Option<SiteVerdict> {
        let annotations = service.annotations()?;
        let release = releases::latest(tables, annotations.labels.get(STACK_LABEL)?)
            .filter(|release| verdict::is_open(release, &route, SystemTime::now()))?;
        let trouble = self.trouble(tables, service, &route, now);
        let verdict = verdict::judge(&release, &route, trouble.as_ref(), served)?;
        let new = SiteVerdict {
            stack: release.stack.clone(),
            number: release.number,
            service: annotations.name.clone(),
            route,
            verdict,
        };
        let last = self.verdicts.get(&new.route);
        if last.is_some_and(|(last, at)| *last == new && now < *at + VERDICT_INTERVAL) {
            return None;
        }
        self.verdicts.insert(new.route.clone(), (new.clone(), now));
        // This looks at all services, so it comes last.
        let is_outdated = |it| verdict::is_outdated(tables, &release, &it, SystemTime::now());
        (!trouble.is_some_and(is_outdated)).then_some(new)
    }

    fn judge(
        &mut self,
        tables: &Tables,
        service: &Service,
        backends: &[BackendTraffic],
        has_samples: bool,
        now: Instant,
    ) -> Option<FailedUpdate> {
        let trial = self.trials.entry(service.id.clone()).or_default();
        trial.follow_version(service.spec_version);
        let mut new = HashSet::new();
        if is_updating(service) {
            new = new_addresses(tables, service);
            // The requests that found no task are the update's fault too.
            new.insert(NO_TASK);
        }
        trial.add_counts(backends, &new);
        let limit = routes::labels(service.spec.as_ref()).ok()??.max_errors?;
        trial.set_samples(self.healths.tasks(&service.id, now), &new, has_samples);
        if !is_updating(service) {
            return None;
        }
        let failure = trial.failure(limit)?;
        Some(FailedUpdate {
            service_id: service.id.clone(),
            version: service.spec_version,
            cause: format!("the new tasks {failure}, which exceeds {MAX_ERRORS}"),
        })
    }
}

/// Whether nearly all requests of the last minutes have failed.
pub(crate) fn is_outage(trouble: &SiteTrouble) -> bool {
    let outcomes = trouble.outcomes.unwrap_or_default();
    Duration::from_millis(trouble.last_age_ms) < RECENT
        && outcomes.good.saturating_add(outcomes.slow) <= outcomes.requests() / 10
}

impl FailedUpdate {
    /// Does nothing if the update has ended or was superseded meanwhile.
    pub fn roll_back(self, transaction: &mut Transaction<'_>) -> Result<(), Error> {
        let stored = transaction
            .get::<Service>(&self.service_id)
            .filter(|service| is_updating(service) && service.spec_version == self.version);
        let Some(mut service) = stored.map(|service| Service::clone(service)) else {
            return Ok(());
        };
        tracing::warn!(service.id = service.id, "update rolled back, because {}", self.cause);
        revise::abandon_because(&mut service, &self.cause);
        transaction.update(service)
    }
}

/// An update lasts until the monitoring period of its last task has passed.
pub(crate) fn is_updating(service: &Service) -> bool {
    service.previous_spec.is_some()
        && service
            .update_status
            .as_ref()
            .is_some_and(|status| status.state() == UpdateState::Updating)
}

/// Whether a task that is to blame for a trouble still runs, or no task runs at all.
///
/// A new task may get the address of an old one. So unless the proxy still repeats the trouble, only a task that ran at
/// the last failure is to blame.
fn still_stands(trouble: &SiteTrouble, is_repeated: bool, running: &[&Task]) -> bool {
    let age = Duration::from_millis(trouble.last_age_ms);
    let mut culprits = trouble.tasks.iter().filter(|outcomes| outcomes.is_failing);
    let has_culprit = culprits.any(|culprit| match culprit.address {
        NO_TASK => is_repeated || running.iter().any(|task| is_older(task, age)),
        address => task_at(running, address).is_some_and(|task| is_repeated || is_older(task, age)),
    });
    has_culprit || running.is_empty()
}

fn task_at<'a>(tasks: &[&'a Task], address: u32) -> Option<&'a Task> {
    tasks.iter().copied().find(|task| addresses(task).any(|own| own == address))
}

/// The addresses of the tasks that have the service's present specification.
fn new_addresses(tables: &Tables, service: &Service) -> HashSet<u32> {
    let tasks = tables.tasks_by_service(&service.id).filter(|task| !task.has_ended());
    let new = tasks.filter(|task| {
        !is_dirty(service, task, tables.get::<Node>(&task.node_id).map(|node| &**node))
    });
    new.flat_map(|task| addresses(task)).collect()
}

/// The addresses at which the proxies reach a task.
fn addresses(task: &Task) -> impl Iterator<Item = u32> {
    places(task).filter(|place| place.network.is_ingress()).map(|place| place.address)
}

/// Whether a task has been in its present state for this long.
fn is_older(task: &Task, age: Duration) -> bool {
    let since =
        task.status.as_ref().and_then(|status| status.timestamp.as_ref()).map(to_system_time);
    since
        .and_then(|at| SystemTime::now().duration_since(at).ok())
        .is_some_and(|elapsed| elapsed >= age)
}
