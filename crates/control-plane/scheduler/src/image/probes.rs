//! Asks nodes whether they have an image of a certain name, in a way that stock engines understand.
//!
//! A *probe* is a task of no service whose desired state is READY, so it never starts. A node that has the image prepares
//! it, and any other rejects it. The probe is then deleted. Answers are in memory only, for each version of a service,
//! and a new leader asks again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use swarm_proto::id::{NodeId, TaskId, format_id};
use swarm_proto::timestamp::from_system_time;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{Annotations, ContainerSpec, Service, Task, TaskSpec, TaskState, TaskStatus};
use swarm_store::{Tables, Write};

use super::{found_image, is_available};
use crate::demand::Demand;
use crate::failures::VersionedService;
use crate::node::NodeInfo;
use crate::node_filter::suits;
use crate::nodes::Nodes;

/// How long tasks wait for a node's first answer. A stock engine asks the registry before it answers.
pub(crate) const HOLD_MAX: Duration = Duration::from_secs(10);
/// A node without the image is asked again after this time, if a task needs a node. A user may have loaded the image.
pub(crate) const ASK_AGAIN_AFTER: Duration = Duration::from_secs(60);
/// A probe is given up after this time, which is longer than a stock engine waits for a silent registry.
const PROBE_MAX: Duration = Duration::from_secs(5 * 60);

/// What a node has said about the image of a service.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Answer {
    pub(crate) has_image: bool,
    at: SystemTime,
}

/// The probes in progress. The answers are in the `Failures` of each node.
#[derive(Debug, Default)]
pub(crate) struct Probes {
    /// By node and service.
    open: BTreeMap<(NodeId, VersionedService), Probe>,
    /// The IDs of probes to delete.
    finished: BTreeSet<TaskId>,
    /// When a hold or a probe ends, or a node may be asked again.
    timers: BTreeSet<SystemTime>,
    /// Whether an answer has come since the last plan.
    has_news: bool,
    /// How many probes were made, which keeps their IDs apart.
    count: u32,
}

#[derive(Debug)]
struct Probe {
    id: String,
    since: SystemTime,
}

/// Whether a task only asks its node for an image. Users don't see it, and it uses no capacity.
#[must_use]
pub fn is_probe(task: &Task) -> bool {
    task.service_id.is_empty()
        && task.desired_state() == TaskState::Ready
        && task.container().is_some()
}

impl Probes {
    /// Gives up the probes in progress, since their writes may have failed. Those that were stored are deleted when they
    /// are observed again.
    pub(crate) fn restarted(self) -> Self {
        Self { open: BTreeMap::new(), ..self }
    }

    /// Asks those of `nodes` that could take `task` but can't be sent its image. Returns whether the task must wait for
    /// a first answer.
    pub(crate) fn ask<'a>(
        &mut self,
        now: SystemTime,
        tables: &Tables,
        (task, demand): (&Task, &Demand),
        nodes: impl IntoIterator<Item = &'a NodeInfo>,
        writes: &mut Vec<Write>,
    ) -> bool {
        let Some(image) = &demand.local_image else { return false };
        let needs = demand.needs();
        let mut must_wait = false;
        for info in nodes {
            if image.obstacle(&info.node).is_none() || !suits(&needs, &info.node) {
                continue;
            }
            let answer = info.failures.answer(&demand.service);
            let is_known = match answer {
                Some(answer) => answer.has_image || now < answer.at + ASK_AGAIN_AFTER,
                None => is_available(tables, demand, &info.node),
            };
            if is_known {
                continue;
            }
            must_wait |= answer.is_none();
            let key = (info.node.node_id(), demand.service.clone());
            if !self.open.contains_key(&key) {
                let id = self.next_id(now);
                writes.push(Write::CreateTask(Box::new(probe(now, &id, &info.node.id, task))));
                self.open.insert(key, Probe { id, since: now });
                self.timers.extend([now + HOLD_MAX, now + PROBE_MAX]);
            }
        }
        must_wait
    }

    /// Whether a node has yet to give its first answer for a demand.
    pub(crate) fn holds(&self, nodes: &Nodes, demand: &Demand) -> bool {
        let is_silent = |node_id: &str| {
            nodes.get(node_id).is_some_and(|info| info.failures.answer(&demand.service).is_none())
        };
        demand.local_image.is_some()
            && self.open.keys().any(|(node, service)| *service == demand.service && is_silent(node))
    }

    /// Takes the answer from a probe that has changed. A probe that nobody waits for, such as one of an earlier leader,
    /// is deleted.
    pub(crate) fn observe_probe(
        &mut self,
        now: SystemTime,
        tables: &Tables,
        nodes: &mut Nodes,
        task: &Task,
    ) {
        let key =
            self.open.iter().find(|(_, probe)| probe.id == task.id).map(|(key, _)| key.clone());
        let Some(key) = key else {
            self.finished.insert(task.task_id());
            return;
        };
        let has_image = match task.state() {
            state if state < TaskState::Ready => return,
            TaskState::Orphaned => false,
            // If the probe fails for another reason, a real task will show that reason to the user.
            _ => found_image(task) != Some(false),
        };
        self.open.remove(&key);
        self.finished.insert(task.task_id());
        self.record(now, tables, nodes, key, has_image);
    }

    /// Takes the rejection of a real task as an answer too, since the image may have been removed.
    pub(crate) fn observe_failure(
        &mut self,
        now: SystemTime,
        tables: &Tables,
        nodes: &mut Nodes,
        task: &Task,
    ) {
        let is_local = task.container().is_some_and(|container| container.local_image.is_some());
        if is_local && found_image(task) == Some(false) {
            self.record(now, tables, nodes, (task.node_id(), VersionedService::of(task)), false);
        }
    }

    /// Ends the holds and the probes whose time is over, and deletes finished probes. Returns whether tasks that wait
    /// for answers must be tried again.
    pub(crate) fn step(
        &mut self,
        now: SystemTime,
        tables: &Tables,
        nodes: &mut Nodes,
        writes: &mut Vec<Write>,
    ) -> bool {
        if self.wakeup().is_some_and(|at| at <= now) {
            self.timers.retain(|at| now < *at);
            self.has_news = true;
            for (key, probe) in std::mem::take(&mut self.open) {
                let is_unanswered =
                    nodes.get(&key.0).is_some_and(|it| it.failures.answer(&key.1).is_none());
                if is_unanswered && probe.since + HOLD_MAX <= now {
                    self.record(now, tables, nodes, key.clone(), false);
                }
                if now < probe.since + PROBE_MAX {
                    self.open.insert(key, probe);
                } else {
                    self.finished.insert(probe.id.into());
                }
            }
        }
        // The reaper may have deleted a rejected probe already.
        let stored = std::mem::take(&mut self.finished).into_iter();
        writes.extend(
            stored
                .filter(|id| tables.get::<Task>(id).is_some())
                .map(|id| Write::DeleteTask(id.into())),
        );
        std::mem::take(&mut self.has_news)
    }

    pub(crate) fn wakeup(&self) -> Option<SystemTime> {
        self.timers.first().copied()
    }

    fn record(
        &mut self,
        now: SystemTime,
        tables: &Tables,
        nodes: &mut Nodes,
        (node_id, service): (NodeId, VersionedService),
        has_image: bool,
    ) {
        self.has_news = true;
        if !has_image {
            self.timers.insert(now + ASK_AGAIN_AFTER);
        }
        let Some(failures) = nodes.failures_mut(&node_id) else { return };
        // Forget the answers for removed services, and for earlier versions of this one.
        failures.answers.retain(|other, _| {
            let is_earlier = other.service_id == service.service_id && *other < service;
            !is_earlier && tables.get::<Service>(&other.service_id).is_some()
        });
        failures.answers.insert(service, Answer { has_image, at: now });
    }

    /// The scheduler has no randomness. The time keeps these IDs apart from those of other leaders.
    fn next_id(&mut self, now: SystemTime) -> String {
        self.count = self.count.wrapping_add(1);
        let nanos = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_nanos();
        format_id((nanos << 64) | (u128::from(self.count) << 32))
    }
}

/// A probe for the image of `task`. It has none of the task's secrets, mounts, networks or credentials.
fn probe(now: SystemTime, id: &str, node_id: &str, task: &Task) -> Task {
    let wanted = task.container();
    let container = ContainerSpec {
        image: wanted.map_or_default(|wanted| wanted.image.clone()),
        local_image: wanted.and_then(|wanted| wanted.local_image.clone()),
        // An image need not have a command, and no container can be created without one.
        command: vec!["true".to_owned()],
        ..ContainerSpec::default()
    };
    let spec = TaskSpec { runtime: Some(Runtime::Container(container)), ..TaskSpec::default() };
    Task {
        id: id.to_owned(),
        node_id: node_id.to_owned(),
        annotations: Some(Box::new(Annotations {
            name: format!("image-probe.{id}"),
            ..Annotations::default()
        })),
        spec: Some(spec.into()),
        desired_state: TaskState::Ready.into(),
        status: Some(TaskStatus {
            state: TaskState::Assigned.into(),
            timestamp: Some(from_system_time(now)),
            ..TaskStatus::default()
        }),
        ..Task::default()
    }
}
