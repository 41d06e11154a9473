//! Replicated services: one slot per replica, each with a task that should run.
//!
//! Mirrors SwarmKit's `manager/orchestrator/replicated`.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_proto::v1::{Node, Service, Task, TaskState};
use swarm_store::PORTION;

use crate::moves;
use crate::orchestrator::free_slots::FreeSlots;
use crate::plan::Plan;
use crate::restart::Restarts;
use crate::restart::{hold, policy};
use crate::slot::SlotKey;
use crate::task::observed;
use crate::update::Updates;

type Slot = Vec<Arc<Task>>;

/// Maximum number of new tasks of a service in one plan; the writes that the other loops add for them go into the same
/// log entry.
const NEW_MAX: usize = PORTION;

/// Creates missing tasks, updates existing ones and removes surplus ones. Returns the slots that are still to be
/// [filled](fill).
pub(crate) fn reconcile(
    plan: &mut Plan,
    restarts: &mut Restarts,
    updates: &mut Updates,
    service: &Service,
    replicas: u64,
) -> FreeSlots {
    let (mut running, dead) = slots(plan, service);
    let missing = replicas.saturating_sub(running.len() as u64);
    let mut fresh = FreeSlots::new(running.keys().copied().collect(), missing);

    // Remove the tasks of slots that will not be filled again; the reaper deletes them once they have stopped.
    for tasks in
        dead.iter().filter(|(number, _)| !fresh.will_yield(**number)).map(|(_, tasks)| tasks)
    {
        remove(plan, tasks);
    }
    if let Some(wanted) = usize::try_from(replicas).ok().filter(|wanted| *wanted < running.len()) {
        let mut order = by_priority(plan, service, std::mem::take(&mut running));
        // Remove the older tasks of these slots too.
        let surplus = order.split_off(wanted);
        for slot in
            surplus.iter().filter_map(|tasks| tasks.first()).map(|task| SlotKey::of(service, task))
        {
            let tasks = slot.tasks(&plan.tables);
            remove(plan, &tasks);
        }
        updates.start(plan, restarts, service, &order);
        return FreeSlots::default();
    }
    let current: Vec<Slot> = running.into_values().collect();
    updates.start(plan, restarts, service, &current);
    fill(plan, restarts, service, &mut fresh);
    fresh
}

/// Creates tasks for the next of these empty slots, a portion at a time.
pub(crate) fn fill(
    plan: &mut Plan,
    restarts: &mut Restarts,
    service: &Service,
    slots: &mut FreeSlots,
) {
    for number in slots.take(NEW_MAX) {
        let slot = SlotKey::numbered(service, number);
        let task = restarts.new_task(plan, service, &slot);
        restarts.fill(plan, service, task);
    }
}

/// The service's slots by number: those that count as filled, and those with only dead tasks.
fn slots(plan: &Plan, service: &Service) -> (BTreeMap<u64, Slot>, BTreeMap<u64, Slot>) {
    let mut all: BTreeMap<u64, Slot> = BTreeMap::new();
    for task in plan.tables.tasks_by_service(&service.id) {
        all.entry(task.slot).or_default().push(task.clone());
    }
    let mut running = BTreeMap::new();
    let mut dead = BTreeMap::new();
    for (number, tasks) in all {
        let updatable = policy::updatable(&plan.tables, service, &tasks);
        if updatable.is_empty() {
            dead.insert(number, tasks);
        } else {
            running.insert(number, updatable);
        }
    }
    (running, dead)
}

fn remove(plan: &mut Plan, tasks: &[Arc<Task>]) {
    for task in tasks {
        plan.desire(&task.id, TaskState::Remove);
    }
}

/// Sorts slots by priority; the first ones are kept when the service is scaled down. Slots on nodes that are down come
/// last, because their tasks may no longer run, and slots on drained nodes come before them. The others are ordered so
/// that the remaining tasks are balanced: the first task on each node comes before the second ones; then running tasks
/// come first, then lower slot numbers.
fn by_priority(plan: &Plan, service: &Service, slots: BTreeMap<u64, Slot>) -> Vec<Slot> {
    let mut slots: Vec<Slot> = slots.into_values().collect();
    slots.sort_by_key(|slot| !slot.iter().any(|task| observed(task) == TaskState::Running as i32));
    let mut positions: BTreeMap<String, usize> = BTreeMap::new();
    let is_draining = |task: &Arc<Task>| {
        let node = plan.tables.get::<Node>(&task.node_id);
        node.is_some_and(|node| moves::keeps(&plan.tables, node, task))
    };
    let mut rank = |slot: &Slot| {
        if slot.iter().any(is_draining) {
            usize::MAX
        } else {
            position_on_node(&mut positions, slot)
        }
    };
    let mut ranked: Vec<(usize, Slot)> =
        slots.into_iter().map(|slot| (rank(&slot), slot)).collect();
    let is_held = |task: &Arc<Task>| hold::until(plan.now, &plan.tables, service, task).is_some();
    ranked.sort_by_key(|(position, slot)| (slot.iter().all(is_held), *position));
    ranked.into_iter().map(|(_, slot)| slot).collect()
}

/// The position of a slot's task among the service's tasks on its node. Slots without a node, or in the middle of an
/// update, come last, so that they are removed first.
fn position_on_node(positions: &mut BTreeMap<String, usize>, slot: &[Arc<Task>]) -> usize {
    match slot {
        [task] if !task.node_id.is_empty() => {
            let position = positions.entry(task.node_id.clone()).or_default();
            *position += 1;
            *position
        }
        _ => usize::MAX,
    }
}
