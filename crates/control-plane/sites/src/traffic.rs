//! Adds up the proxies' reports in the leader's memory, and applies `swarm.http.max-errors`.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use swarm_orchestrator::{is_dirty, revise};
use swarm_proto::proxy::{BackendTraffic, Traffic};
use swarm_proto::reports::RouteTraffic;
use swarm_proto::v1::update_status::UpdateState;
use swarm_proto::v1::{Node, Service, Version};
use swarm_store::{Error, Tables, Transaction};
use swarm_task_rules::endpoints::places;
use swarm_task_rules::labels::http::MAX_ERRORS;

use crate::routes::{self, Routes};

/// With fewer requests or errors, a share is chance.
const REQUESTS_MIN: f64 = 20.0;
const ERRORS_MIN: f64 = 5.0;
/// The old version is judged by about this many of its latest requests.
const REMEMBERED: f64 = 200.0;

/// Older errors say nothing about the present.
const RECENT: Duration = Duration::from_mins(5);

/// What the proxies have reported.
#[derive(Default)]
pub struct Ledger {
    routes: HashMap<String, RouteTraffic>,
    trials: HashMap<String, Trial>,
}

/// An update whose tasks answer with too many errors.
pub struct FailedUpdate {
    service_id: String,
    version: Option<Version>,
    cause: String,
}

#[derive(Default)]
struct Trial {
    version: Option<Version>,
    old: Answers,
    new: Answers,
    errors_in_a_row: u64,
    reported_at: Option<Instant>,
}

#[derive(Default, Clone, Copy)]
struct Answers {
    requests: f64,
    errors: f64,
}

impl Ledger {
    pub(crate) fn of(&self, route: &str) -> Option<RouteTraffic> {
        self.routes.get(route).cloned()
    }

    /// Whether all recent requests to the present version of a service have failed.
    pub(crate) fn is_failing(&self, service: &Service, now: Instant) -> bool {
        let trial = self.trials.get(&service.id).filter(|it| it.version == service.spec_version);
        trial.is_some_and(|it| {
            it.errors_in_a_row as f64 >= REQUESTS_MIN
                && it.reported_at.is_some_and(|at| now < at + RECENT)
        })
    }

    /// Adds a report.
    pub fn add(
        &mut self,
        tables: &Tables,
        mut traffic: Traffic,
        now: Instant,
    ) -> Vec<FailedUpdate> {
        let known = self.routes.len();
        for (name, counts) in traffic.routes {
            self.routes.entry(name).or_default().add(&counts);
        }
        if self.routes.len() > known {
            let names: HashSet<_> = Routes::of(tables).0.keys().map(ToString::to_string).collect();
            self.routes.retain(|name, _| names.contains(name));
        }
        self.trials.retain(|id, _| tables.get::<Service>(id).is_some());
        traffic.backends.sort_by(|a, b| a.service_id.cmp(&b.service_id));
        traffic
            .backends
            .chunk_by(|a, b| a.service_id == b.service_id)
            .filter_map(|all| self.judge(tables, all, now))
            .collect()
    }

    /// The backends belong to one service.
    fn judge(
        &mut self,
        tables: &Tables,
        backends: &[BackendTraffic],
        now: Instant,
    ) -> Option<FailedUpdate> {
        let service = tables.get::<Service>(&backends.first()?.service_id)?;
        let trial = self.trials.entry(service.id.clone()).or_default();
        if std::mem::replace(&mut trial.version, service.spec_version) != service.spec_version {
            trial.new = Answers::default();
            trial.errors_in_a_row = 0;
        }
        let mut new = HashSet::new();
        if is_updating(service) {
            new = new_addresses(tables, service);
            // The requests that found no task are the update's fault too.
            new.insert(0);
        }
        for backend in backends {
            let answers =
                if new.contains(&backend.address) { &mut trial.new } else { &mut trial.old };
            answers.requests += backend.requests as f64;
            answers.errors += backend.errors as f64;
        }
        let mut errors = backends.iter().map(|it| (it.errors == it.requests).then_some(it.errors));
        trial.errors_in_a_row =
            errors.try_fold(trial.errors_in_a_row, |sum, it| sum.checked_add(it?)).unwrap_or(0);
        trial.reported_at = Some(now);
        if trial.old.requests > REMEMBERED {
            trial.old = Answers { requests: REMEMBERED, errors: trial.old.share() * REMEMBERED };
        }
        let limit =
            routes::labels(service.spec.as_ref().filter(|_| !new.is_empty())).ok()??.max_errors?;
        let Answers { requests, errors } = trial.new;
        trial.has_failed(limit).then(|| FailedUpdate {
            service_id: service.id.clone(),
            version: service.spec_version,
            cause: format!("the new tasks answered {errors} of {requests} requests with errors, which exceeds {MAX_ERRORS}"),
        })
    }
}

impl FailedUpdate {
    /// Does nothing if the update has ended or was superseded meanwhile.
    pub fn roll_back(self, transaction: &mut Transaction<'_>) -> Result<(), Error> {
        let stored = transaction
            .get::<Service>(&self.service_id)
            .filter(|it| is_updating(it) && it.spec_version == self.version);
        let Some(mut service) = stored.map(|it| Service::clone(it)) else { return Ok(()) };
        tracing::warn!(service.id = service.id, "update rolled back, because {}", self.cause);
        revise::abandon_because(&mut service, &self.cause);
        transaction.update(service)
    }
}

impl Trial {
    /// If the old version fails too, as when a database is down, a rollback would not help.
    fn has_failed(&self, limit: f64) -> bool {
        self.new.requests >= REQUESTS_MIN
            && self.new.errors >= ERRORS_MIN
            && self.new.share() > limit.max(2.0 * self.old.share())
    }
}

impl Answers {
    fn share(self) -> f64 {
        self.errors / self.requests.max(1.0)
    }
}

/// An update lasts until the monitoring period of its last task has passed.
pub(crate) fn is_updating(service: &Service) -> bool {
    service.previous_spec.is_some()
        && service.update_status.as_ref().is_some_and(|it| it.state() == UpdateState::Updating)
}

fn new_addresses(tables: &Tables, service: &Service) -> HashSet<u32> {
    let tasks = tables.tasks_by_service(&service.id).filter(|task| !task.has_ended());
    let new = tasks
        .filter(|task| !is_dirty(service, task, tables.get::<Node>(&task.node_id).map(|it| &**it)));
    new.flat_map(|task| places(task))
        .filter(|it| it.network.is_ingress())
        .map(|it| it.address)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_fails_only_on_clear_evidence() {
        let answers = |[errors, requests]: [u8; 2]| Answers {
            errors: errors.into(),
            requests: requests.into(),
        };
        for (old, new, expected) in [
            ([0, 0], [5, 20], true),
            ([0, 200], [19, 19], false),
            ([0, 200], [4, 20], false),
            ([0, 200], [10, 200], false),
            ([200, 200], [200, 200], false),
            ([20, 200], [100, 200], true),
        ] {
            let trial = Trial { old: answers(old), new: answers(new), ..Trial::default() };
            assert_eq!(trial.has_failed(0.05), expected, "{old:?} {new:?}");
        }
    }
}
