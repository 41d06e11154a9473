//! Reads the state of a service's moves from the tables: which are in progress, when the last ones ended, and which
//! failed. Budgets are derived only from this, so they also hold after a change of leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use swarm_proto::id::NodeId;
use swarm_proto::timestamp::to_system_time;
use swarm_proto::v1::{Service, Task};
use swarm_store::Tables;

use super::failures::{self, Failures};
use super::pair::Pair;
use crate::defaults::{monitor, update_config};
use crate::task::is_runnable;

/// The state of a service's moves.
pub(super) struct Survey {
    /// The moves in progress.
    pub(super) pairs: Vec<Pair>,
    /// Running tasks that are the only wanted task of their slot.
    pub(super) settled: Vec<Arc<Task>>,
    /// Failed moves of the service, and failures of moved tasks.
    pub(super) failures: Failures,
    /// The nodes where moves failed recently, the oldest failure first.
    pub(super) avoided: Vec<String>,
    /// When moves ended whose tasks are still running.
    ended_at: Vec<SystemTime>,
}

impl Survey {
    pub(super) fn new(tables: &Tables, service: &Service, now: SystemTime) -> Self {
        let mut slots: BTreeMap<u64, Vec<&Arc<Task>>> = BTreeMap::new();
        for task in tables.tasks_by_service(&service.id).filter(|task| is_runnable(task)) {
            slots.entry(task.slot).or_default().push(task);
        }
        let mut survey = Self {
            pairs: Vec::new(),
            settled: Vec::new(),
            failures: Failures::default(),
            avoided: Vec::new(),
            ended_at: Vec::new(),
        };
        let mut remembered = Vec::new();
        for tasks in slots.into_values() {
            for failures in tasks.iter().filter_map(|task| task.move_failures.as_deref()) {
                survey.failures.add(failures);
                remembered.push(failures);
            }
            if let Some(pair) = Pair::among(tasks.iter().copied()) {
                survey.pairs.push(pair);
            } else if let [task] = tasks[..]
                && task.is_running()
            {
                survey.settled.push(task.clone());
                let is_moved = task.moved.is_some();
                survey.ended_at.extend(is_moved.then(|| up_at(task, now) + trial(service)));
            }
        }
        if survey.failures.remembered_until(now).is_some() {
            survey.avoided = failures::failed_nodes(remembered);
        }
        survey
    }

    /// The number of moves that are in progress or ended less than `delay` ago.
    pub(super) fn busy(&self, now: SystemTime, delay: Duration) -> usize {
        let is_recent = |at: &&SystemTime| failures::is_within(**at, now, delay);
        self.pairs.len() + self.ended_at.iter().filter(is_recent).count()
    }

    /// Avoided nodes that got a task anyway, and until when they get no other: the task may still fail after its trial
    /// period.
    pub(super) fn retried_nodes(
        &self,
        now: SystemTime,
    ) -> impl Iterator<Item = (NodeId, SystemTime)> {
        let tasks = self.settled.iter().chain(self.pairs.iter().map(|pair| &pair.new));
        let avoided = tasks.filter(|task| self.avoided.contains(&task.node_id));
        let back_off = self.failures.back_off();
        avoided
            .map(move |task| (task.node_id(), up_at(task, now)))
            .filter(move |(_, at)| failures::is_within(*at, now, back_off))
            .map(move |(node, at)| (node, at + back_off))
    }

    /// When the number of [busy](Self::busy) moves will decrease, if nothing else changes.
    pub(super) fn next_free_at(&self, now: SystemTime, delay: Duration) -> Option<SystemTime> {
        let recent = self.ended_at.iter().filter(|at| failures::is_within(**at, now, delay));
        recent.map(|at| *at + delay).min()
    }
}

/// How long a task must run on its new node before the old one stops: the monitoring period of updates.
pub(super) fn trial(service: &Service) -> Duration {
    monitor(&update_config(service, false))
}

/// When a running task will have passed its trial period; `None` if it already has.
pub(super) fn trial_until(service: &Service, task: &Task, now: SystemTime) -> Option<SystemTime> {
    let at = up_at(task, now);
    let trial = trial(service);
    failures::is_within(at, now, trial).then(|| at + trial)
}

/// When a running task started; if it has a health check, when it became healthy.
fn up_at(task: &Task, now: SystemTime) -> SystemTime {
    let status = task.status.as_ref();
    let at = status.and_then(|status| status.applied_at.as_ref().or(status.timestamp.as_ref()));
    at.map_or(now, to_system_time)
}
