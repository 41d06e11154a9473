//! The reaper: deletes tasks that are only kept as history.
//!
//! It deletes four kinds of tasks: those that should be removed and have stopped (or never had a node); dead tasks of
//! global services on nodes that were removed; in each slot, the oldest dead tasks beyond the history limit; and on
//! each node with its own limit, the oldest dead tasks beyond that. Whatever the limits, the tasks stay that show
//! how a slot has ended and how often it has failed: without them, finished work would run again. Mirrors SwarmKit's
//! `manager/orchestrator/taskreaper`, which keeps all tasks of all iterations of a job.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::SystemTime;

use swarm_proto::id::{NodeId, TaskId};
use swarm_proto::v1::{Cluster, Node, Service, Task, TaskState, service_spec};
use swarm_store::{Change, ControlLoop, Tables, Write};

use crate::defaults::TASK_HISTORY_LIMIT;
use crate::options::node_history::limit as limit_of;
use crate::orchestrator::jobs;
use crate::plan::first;
use crate::restart::policy;
use crate::slot::SlotKey;
use crate::task::{is_complete, status_time};

/// Maximum number of tasks, and of slots, that one plan checks; takes a few milliseconds.
const CHECKS_MAX: usize = 1000;
/// Maximum number of nodes with their own limit per plan; each one requires reading all of its tasks.
const NODES_MAX: usize = 100;

/// The reaper's state: slots, nodes and tasks that changed since the last plan.
#[derive(Debug, Default)]
pub struct Reaper {
    slots: BTreeSet<SlotKey>,
    nodes: BTreeSet<NodeId>,
    tasks: BTreeSet<TaskId>,
    is_behind: bool,
}

impl ControlLoop for Reaper {
    fn name(&self) -> &'static str {
        "task reaper"
    }

    fn resync(&mut self, _now: SystemTime, tables: &Tables) {
        *self = Self::default();
        // Without dead tasks, no limit can be exceeded.
        for task in tables.iter::<Task>().filter(|task| is_history(task)) {
            self.track(tables, task);
        }
    }

    fn observe(&mut self, _now: SystemTime, tables: &Tables, change: &Change) {
        match change {
            Change::Task(delta) => {
                if let Some(task) = &delta.new {
                    self.track(tables, task);
                }
            }
            // A lower limit applies immediately.
            Change::Cluster(delta) => {
                let limit = |cluster: &Option<Arc<Cluster>>| {
                    cluster.as_ref().and_then(|cluster| retention(cluster))
                };
                if limit(&delta.old) != limit(&delta.new) {
                    tables.iter::<Task>().for_each(|task| self.track(tables, task));
                }
            }
            Change::Node(delta) => {
                let limit =
                    |node: &Option<Arc<Node>>| node.as_ref().and_then(|node| limit_of(node));
                if let Some(node) =
                    delta.new.as_ref().filter(|_| limit(&delta.old) != limit(&delta.new))
                {
                    self.nodes.insert(node.node_id());
                }
                if let (Some(removed), None) = (&delta.old, &delta.new) {
                    tables.tasks_by_node(&removed.id).for_each(|task| self.track(tables, task));
                }
            }
            _ => {}
        }
    }

    fn plan(&mut self, _now: SystemTime, tables: &Tables) -> Vec<Write> {
        let mut deletable: BTreeSet<TaskId> = first(&mut self.tasks, CHECKS_MAX);
        deletable
            .retain(|id| tables.get::<Task>(id).is_some_and(|task| is_removable(tables, task)));
        for slot in first(&mut self.slots, CHECKS_MAX) {
            deletable.extend(excess(tables, &slot));
        }
        for node in first(&mut self.nodes, NODES_MAX) {
            deletable.extend(excess_of_node(tables, &node, &deletable));
        }
        self.is_behind = !self.tasks.is_empty() || !self.slots.is_empty() || !self.nodes.is_empty();
        deletable.into_iter().map(|id| Write::DeleteTask(id.into())).collect()
    }

    fn is_behind(&self) -> bool {
        self.is_behind
    }

    fn wakeup(&self) -> Option<SystemTime> {
        None
    }
}

impl Reaper {
    fn track(&mut self, tables: &Tables, task: &Task) {
        if is_removable(tables, task) {
            self.tasks.insert(task.task_id());
        } else if !task.service_id.is_empty() {
            self.slots.insert(SlotKey::find(tables, task));
            let node = tables.get::<Node>(&task.node_id);
            if task.has_ended() && node.is_some_and(|node| limit_of(node).is_some()) {
                self.nodes.insert(task.node_id());
            }
        }
    }
}

/// Whether a task is no longer needed: it should be removed and doesn't run, it is a container's attachment and has
/// ended, or it is dead and has lost its node in a global service.
fn is_removable(tables: &Tables, task: &Task) -> bool {
    let state = task.state();
    let idle = state < TaskState::Assigned || state >= TaskState::Complete;
    (task.desired_state() == TaskState::Remove && idle)
        || (task.service_id.is_empty() && task.has_ended())
        || (task.has_ended()
            && !task.node_id.is_empty()
            && tables.get::<Node>(&task.node_id).is_none()
            && tables.get::<Service>(&task.service_id).is_some_and(|service| is_global(service)))
}

fn is_global(service: &Service) -> bool {
    let mode = service.mode();
    matches!(mode, Some(service_spec::Mode::Global(_)))
}

/// The oldest dead tasks of a slot beyond its limit.
fn excess(tables: &Tables, slot: &SlotKey) -> Vec<TaskId> {
    let Some(service) = tables.get::<Service>(&slot.service_id) else { return Vec::new() };
    let Some(limit) = limit(tables, service) else { return Vec::new() };
    let mut tasks = slot.tasks(tables);
    let count = tasks.len().saturating_sub(limit);
    if count == 0 {
        return Vec::new();
    }
    tasks.sort_by_key(|task| status_time(task));
    let records = records(tables, service, &tasks);
    let history = tasks.iter().filter(|task| is_history(task) && !records.contains(&*task.id));
    history.take(count).map(|task| task.task_id()).collect()
}

/// The IDs of the tasks of a slot on which later decisions depend.
fn records<'a>(tables: &Tables, service: &Service, slot: &'a [Arc<Task>]) -> BTreeSet<&'a str> {
    let run = slot.iter().filter(|task| jobs::is_of_iteration(task, service));
    let newest = run.clone().max_by_key(|task| status_time(task));
    let results = run.filter(|task| is_complete(task)).chain(newest);
    results.chain(policy::evidence(tables, service, slot)).map(|task| &*task.id).collect()
}

/// The oldest dead tasks of a node beyond its limit, without those that are already `gone`. The newest task of a slot
/// stays because it shows the slot's state.
fn excess_of_node(tables: &Tables, id: &str, gone: &BTreeSet<TaskId>) -> Vec<TaskId> {
    let Some(limit) = tables.get::<Node>(id).and_then(|node| limit_of(node)) else {
        return Vec::new();
    };
    let is_dead = |task: &&Arc<Task>| task.has_ended() && !gone.contains(&task.id);
    let mut dead: Vec<_> = tables.tasks_by_node(id).filter(is_dead).collect();
    let mut count = dead.len().saturating_sub(limit);
    dead.sort_by_key(|task| status_time(task));
    let mut excess = Vec::new();
    for task in dead {
        if count == 0 {
            break;
        }
        if is_only_history(tables, task) {
            excess.push(task.task_id());
            count -= 1;
        }
    }
    excess
}

/// Whether a dead task no longer affects any decision.
fn is_only_history(tables: &Tables, task: &Task) -> bool {
    let Some(service) = tables.get::<Service>(&task.service_id) else { return false };
    let slot = SlotKey::of(service, task).tasks(tables);
    let has_newer = slot.iter().any(|other| status_time(other) > status_time(task));
    has_newer && !records(tables, service, &slot).contains(&*task.id)
}

/// How many tasks a slot may keep; `None` means no limit.
fn limit(tables: &Tables, service: &Service) -> Option<usize> {
    let restart = service.spec.as_ref().and_then(|spec| spec.task.as_ref()?.restart.as_ref());
    // As in Docker, a limited policy shows all of its attempts.
    let attempts = restart.map_or(0, |restart| restart.max_attempts);
    if attempts > 0 {
        return Some(usize::try_from(attempts).unwrap_or(usize::MAX).saturating_add(1));
    }
    let limit =
        tables.cluster().and_then(|cluster| retention(cluster)).unwrap_or(TASK_HISTORY_LIMIT);
    usize::try_from(limit).ok()
}

fn retention(cluster: &Cluster) -> Option<i64> {
    Some(cluster.spec.as_ref()?.orchestration.as_ref()?.task_history_retention_limit)
}

/// Whether a task ended, or never ran and never will.
fn is_history(task: &Task) -> bool {
    task.has_ended()
        || (task.state() < TaskState::Assigned && task.desired_state() > TaskState::Complete)
}
