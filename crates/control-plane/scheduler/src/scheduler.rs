//! The control loop: tracks changes of nodes and tasks, and plans an assignment for every waiting task.
//!
//! A task waits while it is PENDING. The scheduler chooses a node for it, or, if the task has a preassigned node (in a
//! global service), only checks that node. A task that doesn't fit keeps waiting with the reason in `status.err`, and
//! is tried again on nodes that change or lose a task. So the cost of a plan depends on the changes since the last one,
//! not on the number of waiting tasks. Mirrors SwarmKit's `manager/scheduler/scheduler.go`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::SystemTime;

use swarm_proto::id::{NodeId, TaskId};
use swarm_proto::v1::{Node, Service, Task, TaskState, service_spec};
use swarm_store::{Change, Confinement, ControlLoop, Delta, Tables, Write};

use crate::data_place;
use crate::demand::Demand;
use crate::failures::{Failures, VersionedService};
use crate::filter;
use crate::image::probes::{Probes, is_probe};
use crate::neighbours::Neighbours;
use crate::node::NodeInfo;
use crate::nodes::Nodes;
use crate::overlay::Mix;
use crate::ports::{Claim, claim};
use crate::start::is_held;
use crate::successor;
use crate::volumes::Uses;
use crate::waiting::Waiting;
use swarm_slot_copies::leader::{awaits_order, first_node_constraint};
use swarm_task_rules::placement::{is_active, is_placed};

/// The scheduler's state. All of it is derived from the tables, except for the recorded failures and the answers to probes.
#[derive(Debug, Default)]
pub struct Scheduler {
    pub(crate) nodes: Nodes,
    pub(crate) waiting: Waiting,
    pub(crate) neighbours: Neighbours,
    pub(crate) uses: Uses,
    pub(crate) probes: Probes,
    /// Tasks with a preassigned node that are not confirmed yet, by node.
    pub(crate) preassigned: BTreeMap<NodeId, BTreeSet<TaskId>>,
    /// Nodes that got such tasks since the last plan.
    pub(crate) unchecked: BTreeSet<NodeId>,
    /// Tasks that are no longer wanted and never had a node.
    pub(crate) unwanted: BTreeSet<TaskId>,
    /// Nodes that may have free capacity which they did not have at the last plan.
    touched: BTreeSet<NodeId>,
    /// Whether the affinity rules changed, so that any node may now be suitable.
    has_new_rules: bool,
    /// Whether a cluster volume changed or lost a user, so that any node may now be suitable for tasks with volumes.
    has_new_volumes: bool,
    /// Groups that may now have a suitable node, in the order in which they are placed.
    pub(crate) retryable: BTreeSet<(Claim, Arc<Demand>)>,
    /// When to update stale reasons; `None` means immediately.
    pub(crate) reasons_due: Option<SystemTime>,
    /// The demands of waiting tasks depend on it.
    pub(crate) mix: Mix,
    /// Whether a node has changed its part in the mix since the last plan.
    has_new_mix: bool,
    is_behind: bool,
}

impl ControlLoop for Scheduler {
    fn name(&self) -> &'static str {
        "scheduler"
    }

    fn resync(&mut self, now: SystemTime, tables: &Tables) {
        // Failures can't be derived from the tables, so they are kept for nodes that still exist.
        let Self { nodes: before, probes, .. } = std::mem::take(self);
        self.probes = probes.restarted();
        self.mix = Mix::of_swarm(tables);
        for node in tables.iter::<Node>() {
            let failures = before.get(&node.id).map(|info| info.failures.clone());
            self.nodes.insert(node.clone(), failures.unwrap_or_default(), placed(tables, &node.id));
        }
        self.neighbours = Neighbours::new(tables);
        self.uses = Uses::new(tables);
        for task in tables.iter::<Task>() {
            if successor::is_coming(task) {
                self.mark_predecessors(tables, task);
            }
            if is_probe(task) {
                self.probes.observe_probe(now, tables, &mut self.nodes, task);
            }
            self.enqueue(tables, task);
        }
    }

    fn observe(&mut self, now: SystemTime, tables: &Tables, change: &Change) {
        match change {
            Change::Node(delta) => self.observe_node(tables, delta),
            Change::Task(delta) => self.observe_task(now, tables, delta),
            Change::Service(delta) => self.observe_service(tables, delta),
            Change::Volume(_) => self.has_new_volumes = true,
            _ if Confinement::depends_on(change) => {
                self.neighbours.confinement = Confinement::of(tables);
                self.has_new_rules = true;
            }
            _ => {}
        }
    }

    fn plan(&mut self, now: SystemTime, tables: &Tables) -> Vec<Write> {
        // Waiting tasks are grouped by demands that depend on the mix, so all groups must be built again.
        if std::mem::take(&mut self.has_new_mix) && self.mix != Mix::of_swarm(tables) {
            self.resync(now, tables);
        }
        let mut writes = Vec::new();
        // A probe's answer, a new rule or a changed volume can make an unchanged node suitable. Tasks with a
        // preassigned node belong to no group, so each of these cases has their nodes checked as well.
        if self.probes.step(now, tables, &mut self.nodes, &mut writes) {
            self.unchecked.extend(self.preassigned.keys().cloned());
            let retryable = self.waiting.retryable(|demand| demand.local_image.is_some());
            self.queue_retries(tables, retryable);
        }
        let touched = std::mem::take(&mut self.touched);
        if std::mem::take(&mut self.has_new_rules) {
            self.unchecked.extend(self.preassigned.keys().cloned());
            let retryable = self.waiting.retryable(|_| true);
            self.queue_retries(tables, retryable);
            self.waiting.mark_reasons_stale();
        }
        if std::mem::take(&mut self.has_new_volumes) {
            self.unchecked.extend(self.preassigned.keys().cloned());
            let retryable = self.waiting.retryable(|demand| !demand.volumes.is_empty());
            self.queue_retries(tables, retryable);
        }
        self.end_unwanted(now, tables, &mut writes);
        self.confirm_preassigned(now, tables, &touched, &mut writes);
        // Apart from those cases, only a changed node can take a stuck group, since all others have refused it. If the
        // changed node refuses too, the group's reason may still be different.
        if !touched.is_empty() {
            let nodes: Vec<&NodeInfo> =
                touched.iter().filter_map(|id| self.nodes.get(id)).collect();
            let retryable = self.waiting.retryable(|demand| {
                let affinity = self.neighbours.resolve(tables, &self.nodes, demand);
                nodes
                    .iter()
                    .any(|node| filter::admit(tables, &self.uses, demand, &affinity, node).is_ok())
            });
            self.queue_retries(tables, retryable);
            self.waiting.mark_reasons_stale();
        }
        self.place_groups(now, tables, &mut writes);
        self.refresh_reasons(now, tables, &mut writes);
        if writes.iter().any(is_assignment) {
            // Nodes have less capacity now, so they may refuse other tasks for a different reason.
            self.waiting.mark_reasons_stale();
            self.schedule_reasons(now);
        }
        self.is_behind = self.waiting.has_untried() || !self.retryable.is_empty();
        writes
    }

    fn is_behind(&self) -> bool {
        self.is_behind
    }

    fn wakeup(&self) -> Option<SystemTime> {
        self.reasons_due.into_iter().chain(self.probes.wakeup()).min()
    }
}

impl Scheduler {
    fn observe_service(&mut self, tables: &Tables, delta: &Delta<Service>) {
        self.has_new_rules |= self.neighbours.observe(tables, delta);
        if let (Some(old), Some(new)) = (&delta.old, &delta.new)
            && is_held(old) != is_held(new)
        {
            for task in tables.tasks_by_service(&new.id) {
                self.dequeue(&Delta { old: Some(task.clone()), new: None });
                self.enqueue(tables, task);
            }
        }
    }

    fn observe_node(&mut self, tables: &Tables, delta: &Delta<Node>) {
        let Some(node) = delta.new.as_ref().or(delta.old.as_ref()) else { return };
        self.touched.insert(node.node_id());
        self.has_new_mix |= Mix::of(&delta.old) != Mix::of(&delta.new);
        if delta.new.is_none() {
            self.nodes.remove(&node.id);
        } else if !self.nodes.replace(node) {
            self.nodes.insert(node.clone(), Failures::default(), placed(tables, &node.id));
        }
    }

    fn observe_task(&mut self, now: SystemTime, tables: &Tables, delta: &Delta<Task>) {
        let Some(task) = delta.new.as_ref().or(delta.old.as_ref()) else { return };
        // A probe only asks a node for an image. It takes no capacity, and its rejection is not a failure of a service.
        if is_probe(task) {
            return self.probes.observe_probe(now, tables, &mut self.nodes, task);
        }
        // The reason that this loop has written comes back as a change. Queueing the task again would make it untried.
        if is_reason_update(delta) && self.waiting.contains(&task.id) {
            return;
        }
        self.recount(delta);
        self.observe_successor(tables, delta);
        self.has_new_volumes |= self.uses.observe(delta);
        // Any other change may alter the task's demand, and so its group, or end its wait.
        self.dequeue(delta);
        if let Some(new) = &delta.new {
            self.enqueue(tables, new);
            if has_failed(delta) && !is_preassigned(tables, new) {
                self.nodes.record_failure(&new.node_id, now, VersionedService::of(new));
            }
            if has_failed(delta) {
                self.probes.observe_failure(now, tables, &mut self.nodes, new);
            }
        }
        if let Some(old) =
            delta.old.as_ref().filter(|old| frees_capacity(old, delta.new.as_deref()))
        {
            self.touched.insert(old.node_id());
            // If this was the last of a group that must run together, the next task of the group may run anywhere.
            self.has_new_rules |=
                self.neighbours.is_dependency(tables, &old.service_id, &self.waiting)
                    && self.nodes.with_service(&old.service_id).next().is_none();
        }
        // A node can also become suitable by gaining a task, if a waiting task must run beside that one.
        if let Some(new) = delta.new.as_ref().filter(|new| is_neighbour(new))
            && !delta.old.as_ref().is_some_and(|old| is_neighbour(old))
            && self.neighbours.is_dependency(tables, &new.service_id, &self.waiting)
        {
            self.touched.insert(new.node_id());
        }
    }

    fn enqueue(&mut self, tables: &Tables, task: &Task) {
        if task.state() != TaskState::Pending {
            return;
        }
        if is_active(task) && tables.get::<Service>(&task.service_id).is_some_and(|it| is_held(it))
        {
            return;
        }
        if task.desired_state() == TaskState::Shutdown {
            self.unwanted.insert(task.task_id());
        } else if !task.node_id.is_empty() {
            self.unchecked.insert(task.node_id());
            let tasks = self.preassigned.entry(task.node_id()).or_default();
            tasks.insert(task.task_id());
        } else if is_active(task) && !awaits_order(tables, task) {
            let mut demand = Demand::new(task, self.mix);
            demand.constraints.extend(first_node_constraint(tables, task));
            demand.head_start = data_place::standby_node_id(tables, task);
            self.waiting.insert(&task.id, demand);
        }
    }

    fn dequeue(&mut self, delta: &Delta<Task>) {
        for task in delta.old.iter().chain(&delta.new) {
            self.waiting.remove(&task.id);
            self.unwanted.remove(&task.id);
            self.dequeue_preassigned(&task.node_id, &task.id);
        }
    }

    fn dequeue_preassigned(&mut self, node_id: &str, id: &str) {
        if let Some(tasks) = self.preassigned.get_mut(node_id) {
            tasks.remove(id);
            if tasks.is_empty() {
                self.preassigned.remove(node_id);
            }
        }
    }

    /// Queues groups that may now have a suitable node.
    pub(crate) fn queue_retries(&mut self, tables: &Tables, mut groups: Vec<Arc<Demand>>) {
        if groups.iter().any(|demand| !demand.host_ports.is_empty()) {
            // A new task may be the successor of the one that had the port.
            groups.extend(self.waiting.untried_with_ports());
        }
        self.retryable.extend(groups.into_iter().map(|demand| (claim(tables, &demand), demand)));
    }

    /// Updates which tasks count as replaced, when a task begins or ceases to be on its way into its slot.
    fn observe_successor(&mut self, tables: &Tables, delta: &Delta<Task>) {
        let before = delta.old.as_deref().filter(|old| successor::is_coming(old));
        let after = delta.new.as_deref().filter(|new| successor::is_coming(new));
        if before.map(successor::link) == after.map(successor::link) {
            return;
        }
        for predecessor in before.iter().flat_map(|old| successor::predecessors(tables, old)) {
            // It may have another successor by now.
            self.nodes.set_replaced(predecessor, successor::is_replaced(tables, predecessor));
        }
        if let Some(new) = after {
            self.mark_predecessors(tables, new);
        }
    }

    fn mark_predecessors(&mut self, tables: &Tables, task: &Task) {
        for predecessor in successor::predecessors(tables, task) {
            self.nodes.set_replaced(predecessor, true);
        }
    }

    /// Updates where a task is counted. If this loop placed the task, it is already counted there.
    fn recount(&mut self, delta: &Delta<Task>) {
        let now = delta.new.as_ref().filter(|new| is_placed(new));
        if let Some(old) = &delta.old
            && now.is_none_or(|now| now.node_id != old.node_id)
        {
            self.nodes.uncount(old);
        }
        match (now, &delta.new) {
            (Some(now), _) => self.nodes.count(now),
            (None, Some(new)) => self.nodes.uncount(new),
            (None, None) => {}
        }
    }
}

/// The tasks that use capacity on a node.
fn placed<'a>(tables: &'a Tables, node_id: &str) -> impl Iterator<Item = &'a Arc<Task>> {
    tables.tasks_by_node(node_id).filter(|task| is_placed(task) && !is_probe(task))
}

/// Whether a node may have free capacity that it did not have before: a task left it, or should stop and no longer
/// counts for its service.
fn frees_capacity(old: &Task, new: Option<&Task>) -> bool {
    is_placed(old) && new.is_none_or(|new| !is_placed(new) || (is_active(old) && !is_active(new)))
}

/// Whether other tasks can meet an affinity rule by running beside this task.
fn is_neighbour(task: &Task) -> bool {
    is_placed(task) && is_active(task)
}

/// Whether the change only updated the reason of a waiting task.
fn is_reason_update(delta: &Delta<Task>) -> bool {
    let (Some(old), Some(new)) = (&delta.old, &delta.new) else { return false };
    let is_waiting = |task: &Task| task.state() == TaskState::Pending && is_active(task);
    is_waiting(old)
        && is_waiting(new)
        && old.node_id == new.node_id
        && old.spec_version == new.spec_version
        && old.moved == new.moved
        && old.local_volumes == new.local_volumes
        && (&old.endpoint, &old.networks, &old.spec) == (&new.endpoint, &new.networks, &new.spec)
}

/// Whether this write reduces a node's free capacity.
fn is_assignment(write: &Write) -> bool {
    matches!(write, Write::UpdateTask(task) if task.state() == TaskState::Assigned)
}

/// Whether the task failed in this change.
fn has_failed(delta: &Delta<Task>) -> bool {
    let failed =
        |task: &Arc<Task>| [TaskState::Failed, TaskState::Rejected].contains(&task.state());
    delta.old.as_ref().is_some_and(|old| !failed(old)) && delta.new.as_ref().is_some_and(failed)
}

/// Whether the node was not the scheduler's choice; failures then say nothing about other choices.
fn is_preassigned(tables: &Tables, task: &Task) -> bool {
    let mode = tables.get::<Service>(&task.service_id).and_then(|service| service.mode());
    matches!(mode, Some(service_spec::Mode::Global(_) | service_spec::Mode::GlobalJob(_)))
}
