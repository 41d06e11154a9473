//! The newest load of each task of a service, and how many tasks all of it needs.
//!
//! The need follows from the sum of the load, not from its average. So a task that is missing or not measured can only
//! make it too low, which never causes a scale-out; and the result says so, which prevents a scale-in.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use swarm_proto::id::TaskId;
use swarm_proto::load::TaskLoad;
use swarm_proto::v1::{Service, TaskState};
use swarm_store::Tables;

use crate::options::scale::{Scale, replicas};
use crate::task::{is_runnable, is_serving};

/// How long a report counts: one may be lost, but a single one never lasts long enough for a scale-out.
const VALIDITY: Duration = Duration::from_millis(4500);
/// Programs use much processor time while they start. For this long, a new task counts with the target at most.
const WARM_UP: Duration = Duration::from_secs(30);
/// The same for the first tasks that are measured. They may be old, and there are no others to judge by.
const FIRST_WARM_UP: Duration = Duration::from_secs(4);

/// The load of a service, by task.
#[derive(Debug, Default)]
pub(super) struct Samples {
    tasks: BTreeMap<TaskId, Sample>,
    first_report: Option<SystemTime>,
}

#[derive(Debug)]
struct Sample {
    load: TaskLoad,
    at: SystemTime,
    warm_at: SystemTime,
}

/// What the load of a service asks for.
#[derive(Debug, Clone, Copy)]
pub(super) struct Need {
    /// How many tasks would have exactly the target.
    pub(super) tasks: f64,
    /// The measure that needs the most.
    pub(super) metric: &'static str,
    /// Whether all of the load is known.
    pub(super) is_complete: bool,
}

impl Samples {
    pub(super) fn record(&mut self, now: SystemTime, load: TaskLoad) {
        let is_first = now < *self.first_report.get_or_insert(now) + FIRST_WARM_UP;
        let known = self.tasks.get(&load.task_id).map(|sample| sample.warm_at);
        let warm_at = known.unwrap_or(now + if is_first { FIRST_WARM_UP } else { WARM_UP });
        self.tasks.insert(load.task_id.clone().into(), Sample { load, at: now, warm_at });
    }

    /// Also forgets the tasks that no longer serve.
    pub(super) fn need(
        &mut self,
        now: SystemTime,
        tables: &Tables,
        service: &Service,
        scale: &Scale,
    ) -> Need {
        let mut before = std::mem::take(&mut self.tasks);
        // A slot counts once, also while it has two tasks. One that no node can take has no load.
        let mut slots: BTreeMap<u64, Option<[f64; 3]>> = BTreeMap::new();
        for task in tables.tasks_by_service(&service.id).filter(|task| is_runnable(task)) {
            if task.state() == TaskState::Pending {
                slots.entry(task.slot).or_default();
            }
            let sample = before.remove_entry(&task.id).filter(|_| is_serving(task));
            let Some((id, sample)) = sample else { continue };
            if now < sample.at + VALIDITY {
                slots.entry(task.slot).or_default().get_or_insert(sample.shares(now, scale));
            }
            self.tasks.insert(id, sample);
        }
        let sum = |index: usize| slots.values().flatten().fold(0.0, |sum, it| sum + it[index]);
        let targets = [
            (scale.nano_cpus, "CPU"),
            (scale.memory_bytes, "memory"),
            (scale.requests, "requests"),
        ];
        let set = targets.into_iter().enumerate().filter(|(_, (target, _))| target.is_some());
        let needs = set.map(|(index, (_, metric))| (sum(index), metric));
        let (tasks, metric) = needs.max_by(|a, b| a.0.total_cmp(&b.0)).unwrap_or_default();
        let is_complete = slots.values().any(Option::is_some)
            && service.spec.as_ref().and_then(replicas) == Some(slots.len() as u64);
        Need { tasks, metric, is_complete }
    }
}

impl Sample {
    /// The task's processor time, memory and requests, each as a multiple of its target.
    fn shares(&self, now: SystemTime, scale: &Scale) -> [f64; 3] {
        let share = |load: f64, target: Option<f64>| target.map_or(0.0, |target| load / target);
        let cpu = share(self.load.nano_cpus as f64, scale.nano_cpus);
        [
            if now < self.warm_at { cpu.min(1.0) } else { cpu },
            share(self.load.memory_bytes as f64, scale.memory_bytes),
            share(self.load.requests, scale.requests),
        ]
    }
}
