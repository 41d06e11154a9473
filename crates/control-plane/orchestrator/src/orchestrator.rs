//! The control loop: collects changes, and reconciles each kind of service.
//!
//! Tasks come before services: ended tasks are replaced in their slots before the slots are counted.

pub(crate) mod duplicates;
pub(crate) mod free_slots;
pub(crate) mod global;
pub(crate) mod jobs;
pub(crate) mod replicated;
pub(crate) mod returned_node;
mod scale_down;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::SystemTime;

use swarm_proto::id::{IdSource, NodeId, ServiceId, TaskId};
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::{Node, Service, Task, TaskState};
use swarm_store::{Change, ControlLoop, Delta, PORTION, Tables, Write};

use crate::enforcer::is_evicted;
use crate::members;
use crate::moves::{self, Moves};
use crate::options;
use crate::options::Drain;
use crate::orchestrator::free_slots::FreeSlots;
use crate::plan::{Plan, first};
use crate::prepull::{Prepulls, next_image};
use crate::restart::{Restarts, hold};
use crate::revise::deferred_until;
use crate::task::{has_completed_job, is_draining, is_invalid, is_wanted};
use crate::timers::Timers;
use crate::update::{Changed, Updates, blocked_slot, is_superseded};

/// Maximum numbers of ended tasks and services per plan. A new leader has to check all of them, so this limits a plan
/// to a few milliseconds.
const TASKS_MAX: usize = 1000;
const SERVICES_MAX: usize = 256;

/// The orchestrator's state: what to check, what is delayed and what is being updated.
pub struct Orchestrator {
    restarts: Restarts,
    updates: Updates,
    moves: Moves,
    prepulls: Prepulls,
    services: BTreeSet<ServiceId>,
    /// Empty slots of services. The tasks of a large service are created in portions; this avoids reading all of its
    /// tasks for each portion.
    empty: BTreeMap<ServiceId, FreeSlots>,
    /// Deleted services whose tasks must be removed, each with its last version if this leader has seen that.
    deleted: BTreeMap<ServiceId, Option<Arc<Service>>>,
    /// Tasks that ended, or whose node can't keep them.
    tasks: BTreeSet<TaskId>,
    /// Nodes that may now be suitable for global services.
    nodes: BTreeSet<NodeId>,
    /// Nodes that were down and have returned.
    returned: BTreeSet<NodeId>,
    /// Tasks that are assumed to be running although their node is down, or members on drained nodes, and when to check
    /// them again.
    held: Timers<TaskId>,
    /// Tasks that returned while their replacements run, and when the replacements may stop.
    back: Timers<TaskId>,
    /// Services that wait for the rest of a deployment, and when they stop waiting.
    deferred: Timers<ServiceId>,
    /// Tasks of updated services that started running.
    came_up: BTreeSet<TaskId>,
    /// Services with an update in progress, and their tasks that changed.
    updating: BTreeMap<ServiceId, BTreeSet<TaskId>>,
    is_behind: bool,
}

impl Orchestrator {
    /// An orchestrator that takes the identifiers of new tasks from `ids`.
    pub fn new(ids: IdSource) -> Self {
        Self {
            restarts: Restarts::new(ids),
            updates: Updates::default(),
            moves: Moves::default(),
            prepulls: Prepulls::default(),
            services: BTreeSet::new(),
            empty: BTreeMap::new(),
            deleted: BTreeMap::new(),
            tasks: BTreeSet::new(),
            nodes: BTreeSet::new(),
            returned: BTreeSet::new(),
            held: Timers::default(),
            back: Timers::default(),
            deferred: Timers::default(),
            came_up: BTreeSet::new(),
            updating: BTreeMap::new(),
            is_behind: false,
        }
    }
}

impl ControlLoop for Orchestrator {
    fn name(&self) -> &'static str {
        "orchestrator"
    }

    fn resync(&mut self, now: SystemTime, tables: &Tables) {
        self.restarts.resync(now, tables);
        self.updates.clear();
        self.moves.resync(now, tables);
        self.prepulls.resync(now, tables);
        self.updating.clear();
        self.came_up.clear();
        self.empty.clear();
        self.nodes.clear();
        self.returned.clear();
        self.held.clear();
        self.back.clear();
        self.deferred.clear();
        tables.iter::<Service>().for_each(|service| options::log_invalid(service));
        for original in
            tables.iter::<Service>().flat_map(|service| duplicates::originals(tables, service))
        {
            self.back.add(now + duplicates::SETTLING, original.into());
        }
        self.services = tables.iter::<Service>().map(|service| service.service_id()).collect();
        self.tasks = tables
            .iter::<Task>()
            .filter(|task| needs_restart(tables, task) || members::drain::concerns(tables, task))
            .map(|task| task.task_id())
            .collect();
        let services =
            tables.iter::<Task>().map(|task| &task.service_id).filter(|id| !id.is_empty());
        let deleted = services.filter(|id| tables.get::<Service>(id).is_none());
        self.deleted = deleted.map(|id| (id.as_str().into(), None)).collect();
    }

    fn observe(&mut self, now: SystemTime, tables: &Tables, change: &Change) {
        match change {
            Change::Service(delta) => self.observe_service(now, tables, delta),
            Change::Task(delta) => self.observe_task(now, tables, delta),
            Change::Node(delta) => self.observe_node(now, tables, delta),
            _ => {}
        }
    }

    fn plan(&mut self, now: SystemTime, tables: &Tables) -> Vec<Write> {
        let mut plan = Plan::new(now, tables);
        self.remove_deleted(&mut plan);
        self.restore_tasks(&mut plan);
        self.tasks.extend(self.held.expire(now));
        // `restart_tasks` skips the tasks of a prepull, so those tasks need another check when their prepull is over.
        self.tasks.extend(self.prepulls.step(&mut plan, &mut self.restarts, &self.updates));
        self.restart_tasks(&mut plan);
        for original in self.back.expire(now) {
            duplicates::settle(&mut plan, &mut self.restarts, &original);
        }
        let mut updating = std::mem::take(&mut self.updating);
        // An update's worker waits while its task is delayed, and checks only a task that has changed. So the end of a
        // delay counts as a change.
        for (service, task) in self.restarts.expire(&mut plan) {
            updating.entry(service).or_default().insert(task);
        }
        self.services.extend(self.deferred.expire(now));
        self.reconcile(&mut plan);
        self.moves.step(&mut plan, &mut self.restarts, &self.updates);
        // An update whose timer has expired, or whose last plan was full, needs a step even if no task has changed.
        for service in self.updates.due(now) {
            updating.entry(service).or_default();
        }
        for task in std::mem::take(&mut self.came_up) {
            self.updates.settle(&mut plan, &task);
        }
        for (service, tasks) in updating {
            self.updates.step(&mut plan, &mut self.restarts, &service, Changed::Tasks(&tasks));
        }
        self.is_behind = !self.tasks.is_empty()
            || !self.services.is_empty()
            || self.updates.is_behind()
            || self.moves.is_behind()
            || self.prepulls.is_behind();
        plan.into_writes()
    }

    fn is_behind(&self) -> bool {
        self.is_behind
    }

    fn wakeup(&self) -> Option<SystemTime> {
        let own = [self.restarts.wakeup(), self.updates.wakeup(), self.moves.wakeup()];
        let waits = [self.held.wakeup(), self.back.wakeup(), self.deferred.wakeup()];
        own.into_iter().chain(waits).chain([self.prepulls.wakeup()]).flatten().min()
    }
}

impl Orchestrator {
    fn observe_service(&mut self, now: SystemTime, tables: &Tables, delta: &Delta<Service>) {
        let before = delta.old.as_ref().map(|old| &old.spec);
        if let Some(new) = delta.new.as_ref().filter(|new| before != Some(&new.spec)) {
            options::log_invalid(new);
        }
        self.moves.observe_service(now, delta);
        self.prepulls.observe_other();
        let drain = |service: &Option<Arc<Service>>| service.as_ref().map(|it| Drain::of(it));
        if drain(&delta.old) == Some(Drain::StartFirst)
            && let Some(new) = delta.new.as_ref().filter(|new| Drain::of(new) != Drain::StartFirst)
        {
            // Drained nodes must now stop the tasks that they have kept.
            let tasks = tables.tasks_by_service(&new.id).filter(|task| needs_restart(tables, task));
            self.tasks.extend(tasks.map(|task| task.task_id()));
        }
        match (&delta.old, &delta.new) {
            (old, Some(new)) => {
                if old.as_ref().is_some_and(|old| hold::has_changed(old, new)) {
                    let held = tables.tasks_by_service(&new.id);
                    let held = held.filter(|task| needs_restart(tables, task));
                    self.tasks.extend(held.map(|task| task.task_id()));
                }
                self.empty.remove(&new.id);
                self.services.insert(new.service_id());
            }
            (Some(old), None) => {
                self.empty.remove(&old.id);
                self.services.remove(&old.id);
                self.deleted.insert(old.service_id(), Some(old.clone()));
            }
            (None, None) => {}
        }
    }

    fn observe_task(&mut self, now: SystemTime, tables: &Tables, delta: &Delta<Task>) {
        self.moves.observe_task(now, delta);
        self.prepulls.observe_task(now, delta);
        let Some(task) = delta.new.as_ref().or(delta.old.as_ref()) else { return };
        self.restarts.observe_task(&task.id);
        if self.updates.is_running(&task.service_id) {
            let tasks = self.updating.entry(task.service_id()).or_default();
            tasks.insert(task.task_id());
        }
        if let Some(slot) = delta.new.as_ref().and_then(|new| blocked_slot(tables, new)) {
            self.updates.revisit(slot);
            self.services.insert(task.service_id());
        }
        if came_up(delta) && is_updated(tables, task) {
            self.came_up.insert(task.task_id());
        }
        match &delta.new {
            Some(new) if needs_restart(tables, new) => {
                self.tasks.insert(new.task_id());
            }
            // A job has completed another task: the next one may start.
            Some(new) if has_completed_job(new) => {
                self.services.insert(new.service_id());
            }
            // A completion was undone: a machine that lost power may have forgotten that it completed a task.
            Some(new) if delta.old.as_ref().is_some_and(|old| has_completed_job(old)) => {
                self.services.insert(new.service_id());
            }
            // A task that should run was deleted: its slot is empty now.
            None if is_wanted(task) => {
                self.empty.remove(&task.service_id);
                self.services.insert(task.service_id());
            }
            _ => {}
        }
    }

    fn observe_node(&mut self, now: SystemTime, tables: &Tables, delta: &Delta<Node>) {
        let Some(node) = delta.new.as_ref().or(delta.old.as_ref()) else { return };
        if let (Some(old), Some(new)) = (&delta.old, &delta.new)
            && (&old.spec, &old.status, &old.description, old.role)
                == (&new.spec, &new.status, &new.description, new.role)
        {
            return;
        }
        self.moves.observe_node(now, delta);
        self.prepulls.observe_other();
        if delta.new.as_ref().is_some_and(|new| !is_invalid(new)) {
            self.nodes.insert(node.node_id());
            if delta.old.as_ref().is_some_and(|old| old.is_down()) {
                self.returned.insert(node.node_id());
            }
            return;
        }
        for task in tables.tasks_by_node(&node.id) {
            self.restarts.observe_task(&task.id);
            if is_wanted(task) {
                self.tasks.insert(task.task_id());
            }
        }
    }

    fn remove_deleted(&mut self, plan: &mut Plan) {
        for (id, service) in std::mem::take(&mut self.deleted) {
            if plan.tables.get::<Service>(&id).is_some() {
                continue;
            }
            let tasks: Vec<_> =
                plan.tables.tasks_by_service(&id).map(|task| task.id.clone()).collect();
            tasks
                .iter()
                .for_each(|task| plan.desire_for(service.as_deref(), task, TaskState::Remove));
        }
    }

    fn restore_tasks(&mut self, plan: &mut Plan) {
        for id in std::mem::take(&mut self.returned) {
            if let Some(node) = plan.tables.get::<Node>(&id).cloned() {
                let back =
                    returned_node::restore_tasks(plan, &mut self.restarts, &self.updates, &node);
                back.iter().for_each(|id| {
                    self.back.add(plan.now + duplicates::SETTLING, id.as_str().into())
                });
                for slot in returned_node::outdated_slots(&plan.tables, &node) {
                    self.services.insert((*slot.service_id).into());
                    self.updates.revisit(slot);
                }
            }
        }
    }

    fn restart_tasks(&mut self, plan: &mut Plan) {
        for id in first(&mut self.tasks, TASKS_MAX) {
            if members::drain::explain(plan, &id) {
                self.held.add(members::next_check(plan.now), id.clone());
            }
            let Some(task) = plan
                .tables
                .get::<Task>(&id)
                .filter(|task| needs_restart(&plan.tables, task) && !self.prepulls.includes(task))
                .cloned()
            else {
                continue;
            };
            let Some(service) = plan.tables.get::<Service>(&task.service_id).cloned() else {
                continue;
            };
            let is_duplicate = !self.updates.is_running(&service.id)
                && !duplicates::others(&plan.tables, &service, &task).is_empty();
            if is_duplicate || is_superseded(&plan.tables, &service, &task) {
                self.restarts.forget(&task.id);
                plan.desire(&task.id, TaskState::Shutdown);
                continue;
            }
            if let Some(until) = hold::until(plan.now, &plan.tables, &service, &task) {
                self.held.add(until, task.task_id());
                continue;
            }
            if members::drain::hold(plan.now, &plan.tables, &task).is_some() {
                continue;
            }
            match service.mode() {
                Some(Mode::Replicated(_)) => {
                    moves::replace(plan, &mut self.restarts, &service, &task);
                }
                Some(Mode::Global(_)) => global::restart(plan, &mut self.restarts, &service, &task),
                Some(Mode::ReplicatedJob(_) | Mode::GlobalJob(_)) => {
                    jobs::restart(plan, &mut self.restarts, &service, &task);
                }
                None => {}
            }
        }
    }

    fn reconcile(&mut self, plan: &mut Plan) {
        for _ in 0..SERVICES_MAX {
            if plan.len() >= PORTION {
                break;
            }
            let Some(id) = self.services.pop_first() else { break };
            let Some(service) = plan.tables.get::<Service>(&id).cloned() else { continue };
            if let Some(until) = deferred_until(&service, plan.now) {
                self.updates.suspend(&id);
                self.deferred.add(until, id.clone());
                continue;
            }
            let restarts = &mut self.restarts;
            let updates = &mut self.updates;
            let is_all = match service.mode() {
                Some(Mode::Replicated(replicated)) => {
                    let replicas = replicated.replicas;
                    let empty = match self.empty.remove(&id) {
                        Some(mut empty) => {
                            replicated::fill(plan, restarts, &service, &mut empty);
                            empty
                        }
                        None => replicated::reconcile(plan, restarts, updates, &service, replicas),
                    };
                    let is_all = empty.is_empty();
                    if !is_all {
                        self.empty.insert(id.clone(), empty);
                    }
                    is_all
                }
                Some(Mode::ReplicatedJob(job)) => {
                    jobs::reconcile_replicated(plan, restarts, &service, job)
                }
                Some(Mode::Global(_)) => {
                    global::reconcile(plan, restarts, updates, &service);
                    true
                }
                Some(Mode::GlobalJob(_)) => {
                    jobs::reconcile_global(plan, restarts, &service);
                    true
                }
                None => true,
            };
            if is_all {
                next_image::fetch_ahead(plan, &service, self.updates.phase(&service));
            } else {
                self.services.insert(id);
            }
        }
        self.reconcile_nodes(plan);
    }

    fn reconcile_nodes(&mut self, plan: &mut Plan) {
        let nodes = std::mem::take(&mut self.nodes);
        if nodes.is_empty() {
            return;
        }
        let nodes: Vec<_> =
            nodes.iter().filter_map(|id| plan.tables.get::<Node>(id).cloned()).collect();
        // Services that are still to be reconciled completely will be checked on these nodes too.
        let is_done = |service: &&Arc<Service>| {
            !self.services.contains(&service.id) && deferred_until(service, plan.now).is_none()
        };
        let services: Vec<_> = plan.tables.iter::<Service>().filter(is_done).cloned().collect();
        let restarts = &mut self.restarts;
        let updates = &mut self.updates;
        for service in &services {
            match service.mode() {
                Some(Mode::Global(_)) => nodes.iter().for_each(|node| {
                    global::reconcile_node(plan, restarts, updates, service, node);
                }),
                Some(Mode::GlobalJob(_)) => jobs::reconcile_global(plan, restarts, service),
                _ => {}
            }
        }
    }
}

/// Whether a task that should run can't: it ended, or its node can't keep it. Completed tasks of jobs don't count.
fn needs_restart(tables: &Tables, task: &Task) -> bool {
    let loses_node = || {
        let keeps = |node: &Node| {
            !is_invalid(node)
                || moves::keeps(tables, node, task)
                || (is_draining(node) && swarm_scheduler::ignores_availability(task))
        };
        !task.node_id.is_empty()
            && tables.get::<Node>(&task.node_id).is_none_or(|node| !keeps(node))
    };
    is_wanted(task)
        && !has_completed_job(task)
        && (task.has_ended() || is_evicted(task) || loses_node())
}

/// Whether the task started running in this change.
fn came_up(delta: &Delta<Task>) -> bool {
    let is_up = |task: &Option<Arc<Task>>| task.as_ref().is_some_and(|task| task.is_running());
    is_up(&delta.new) && !is_up(&delta.old)
}

/// Whether the service has been updated since its specification last changed.
fn is_updated(tables: &Tables, task: &Task) -> bool {
    tables.get::<Service>(&task.service_id).is_some_and(|service| service.update_status.is_some())
}
