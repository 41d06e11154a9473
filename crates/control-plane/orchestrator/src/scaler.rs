//! Scaling by load: changes the replicas of services with the labels `swarm.scale.*`.
//!
//! ```text
//!  nodes ──► Reports ──► samples: how many tasks the load needs ──► history: has it lasted? ──► replicas
//! ```
//!
//! Only the replicas change: the specification keeps its version, so no task is replaced, an update continues, and a
//! rollback still undoes the user's last change. The load is not stored. A new leader measures anew, and changes nothing
//! until it has seen enough. SwarmKit has no equivalent.

mod history;
mod reports;
mod samples;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use swarm_proto::id::ServiceId;
use swarm_proto::load::{MEASURED_LABEL, REQUESTS_LABEL};
use swarm_proto::timestamp::from_system_time;
use swarm_proto::v1::{Annotations, ScaleStatus, Service, Task};
use swarm_store::{Change, ControlLoop, Delta, Object as _, PORTION, Tables, Write};

pub use reports::Reports;

use crate::options::scale::{Scale, replicas, set_replicas};
use crate::options::stack;
use crate::task::is_runnable;
use crate::update::phase::UpdatePhase;

use history::History;
use samples::Samples;

/// How often the load is judged.
const TICK: Duration = Duration::from_secs(1);
/// The labels that tell a node what to measure.
const TASK_LABELS: [&str; 2] = [MEASURED_LABEL, REQUESTS_LABEL];

/// The control loop, with the recent load of the services that scale.
#[derive(Debug)]
pub struct Scaler {
    reports: Reports,
    services: BTreeMap<ServiceId, Scaled>,
    /// Services whose replicas may be outside their limits, or whose tasks may have other labels than they.
    changed: BTreeSet<ServiceId>,
    next_tick: SystemTime,
    is_behind: bool,
}

#[derive(Debug)]
struct Scaled {
    scale: Scale,
    samples: Samples,
    history: History,
}

impl Scaler {
    /// A scaler that takes the load of tasks from `reports`.
    pub fn new(reports: Reports) -> Self {
        let (services, changed) = Default::default();
        Self { reports, services, changed, next_tick: SystemTime::UNIX_EPOCH, is_behind: false }
    }
}

impl ControlLoop for Scaler {
    fn name(&self) -> &'static str {
        "scaler"
    }

    fn resync(&mut self, _now: SystemTime, tables: &Tables) {
        // These reports may be from an earlier term.
        self.reports.take();
        *self = Self::new(self.reports.clone());
        tables.iter::<Service>().for_each(|service| self.track(service));
        let is_measured = |task: &Task| asked(task.service_annotations.as_ref()) != [false; 2];
        let measured = tables.iter::<Task>().filter(|task| is_measured(task));
        self.changed.extend(measured.map(|task| task.service_id()));
    }

    fn observe(&mut self, _now: SystemTime, _tables: &Tables, change: &Change) {
        let Change::Service(Delta { old, new }) = change else { return };
        if let Some(old) = old.as_ref().filter(|old| asked(old.annotations()) != [false; 2]) {
            self.changed.insert(old.service_id());
        }
        match (old, new) {
            (_, Some(new)) => self.track(new),
            (Some(old), None) => drop(self.services.remove(&old.id)),
            (None, None) => {}
        }
    }

    fn plan(&mut self, now: SystemTime, tables: &Tables) -> Vec<Write> {
        for load in self.reports.take().into_values() {
            let task = tables.get::<Task>(&load.task_id);
            if let Some(scaled) = task.and_then(|task| self.services.get_mut(&task.service_id)) {
                scaled.samples.record(now, load);
            }
        }
        let mut writes = Vec::new();
        while writes.len() < PORTION
            && let Some(id) = self.changed.pop_first()
        {
            let Some(service) = tables.get::<Service>(&id) else { continue };
            writes.extend(self.conform(now, service));
            let tasks = tables.tasks_by_service(&id).filter_map(|task| relabel(service, task));
            writes.extend(tasks.take(PORTION));
            if writes.len() >= PORTION {
                self.changed.insert(id);
            }
        }
        self.is_behind = !self.changed.is_empty();
        // A plan writes a service once.
        if writes.is_empty() && now >= self.next_tick {
            self.next_tick = now + TICK;
            for (id, scaled) in &mut self.services {
                let service = tables.get::<Service>(id);
                writes.extend(service.and_then(|service| scaled.judge(now, tables, service)));
            }
        }
        writes
    }

    fn is_behind(&self) -> bool {
        self.is_behind
    }

    fn wakeup(&self) -> Option<SystemTime> {
        (!self.services.is_empty()).then_some(self.next_tick)
    }
}

impl Scaler {
    fn track(&mut self, service: &Service) {
        let scale = service.spec.as_ref().and_then(Scale::of);
        if scale.is_some() || service.scale_status.is_some() {
            self.changed.insert(service.service_id());
        }
        let Some(scale) = scale else {
            self.services.remove(&service.id);
            return;
        };
        let new = || Scaled { scale, samples: Samples::default(), history: History::default() };
        let scaled = self.services.entry(service.service_id()).or_insert_with(new);
        if scaled.scale != scale {
            (scaled.scale, scaled.history) = (scale, History::default());
        }
    }

    /// Brings the replicas within the limits, unless the user has stopped the service. Removes the status of a service
    /// that no longer scales.
    fn conform(&self, now: SystemTime, service: &Service) -> Option<Write> {
        let Some(Scaled { scale, .. }) = self.services.get(&service.id) else {
            let cleared = || Box::new(Service { scale_status: None, ..service.clone() });
            return service.scale_status.is_some().then(|| Write::UpdateService(cleared()));
        };
        match replicas(service.spec.as_ref()?)? {
            0 => None,
            has if has < scale.min => rescale(now, service, scale.min, "the minimum"),
            has if has > scale.max => rescale(now, service, scale.max, "the maximum"),
            _ => None,
        }
    }
}

impl Scaled {
    fn judge(&mut self, now: SystemTime, tables: &Tables, service: &Service) -> Option<Write> {
        let has = replicas(service.spec.as_ref()?).filter(|has| *has > 0)?;
        let mut need = self.samples.need(now, tables, service, &self.scale);
        // Tasks come and go during an update, and with them their share of the load.
        need.is_complete &= UpdatePhase::recorded(service) != UpdatePhase::Updating;
        let wanted = self.history.decide(now, has, &need, &self.scale)?;
        let percent = need.tasks / has as f64 * 100.0;
        rescale(now, service, wanted, &format!("{} at {percent:.0}% of the target", need.metric))
    }
}

fn rescale(now: SystemTime, service: &Service, wanted: u64, reason: &str) -> Option<Write> {
    let mut service = service.clone();
    let spec = service.spec.as_mut()?;
    let message = format!("scaled from {} to {wanted} replicas: {reason}", replicas(spec)?);
    set_replicas(spec, wanted);
    // A client that has read the old number must not write it back. In a stack it can't, and a deployment must not fail.
    if stack(spec.annotations.as_ref()).is_none() {
        service.spec_replaced_at = service.meta().and_then(|meta| meta.version);
    }
    service.scale_status =
        Some(Box::new(ScaleStatus { scaled_at: Some(from_system_time(now)), message }));
    Some(Write::UpdateService(Box::new(service)))
}

/// A task has the labels that its service had when it was created. Its node needs those of today.
fn relabel(service: &Service, task: &Task) -> Option<Write> {
    let wanted = service.annotations();
    if !is_runnable(task)
        || task.has_ended()
        || asked(task.service_annotations.as_ref()) == asked(wanted)
    {
        return None;
    }
    let mut task = task.clone();
    let labels = &mut task.service_annotations.get_or_insert_default().labels;
    for name in TASK_LABELS {
        match wanted.and_then(|wanted| wanted.labels.get(name)) {
            Some(value) => labels.insert(name.to_owned(), value.clone()),
            None => labels.remove(name),
        };
    }
    Some(Write::UpdateTask(Box::new(task)))
}

/// Which of the [`TASK_LABELS`] are set.
fn asked(annotations: Option<&Annotations>) -> [bool; 2] {
    TASK_LABELS.map(|name| annotations.is_some_and(|it| it.labels.contains_key(name)))
}
