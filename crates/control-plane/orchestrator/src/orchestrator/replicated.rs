//! Replicated services: one slot per replica, each with a task that should run.
//!
//! Mirrors SwarmKit's `manager/orchestrator/replicated`.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_proto::v1::{Service, Task, TaskState};
use swarm_slot_copies::leader::senior_slots;
use swarm_store::PORTION;

use crate::orchestrator::free_slots::FreeSlots;
use crate::orchestrator::scale_down::{Slot, by_priority, by_seniority};
use crate::plan::Plan;
use crate::restart::Restarts;
use crate::restart::policy;
use crate::slot::SlotKey;
use crate::task::new_task;
use crate::update::Updates;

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
    // A slot that has ended for good counts as running. Filling that slot again would override the restart policy.
    let (running, dead) = slots(plan, service);
    let missing = replicas.saturating_sub(running.len() as u64);
    // With `swarm.volumes`, data belongs to a slot's number. So the slots that the service had when it got the label
    // are filled before the lowest free numbers, which may have no data.
    let seniors = senior_slots(&plan.tables, service);
    let mut fresh = FreeSlots::new(running.keys().copied().collect(), missing)
        .preferring(seniors.as_deref().unwrap_or_default());

    // Remove the tasks of slots that will not be filled again; the reaper deletes them once they have stopped.
    for tasks in
        dead.iter().filter(|(number, _)| !fresh.will_yield(**number)).map(|(_, tasks)| tasks)
    {
        remove(plan, tasks);
    }
    if let Some(wanted) = usize::try_from(replicas).ok().filter(|wanted| *wanted < running.len()) {
        // The template is never stored, so it needs no ID. Its placement preferences help to rank the slots, so that
        // the remaining tasks stay evenly spread.
        let template =
            new_task(String::new(), plan.now, None, service, &SlotKey::numbered(service, 0));
        let mut order = match seniors {
            Some(seniors) => by_seniority(&seniors, running),
            None => by_priority(plan.now, &plan.tables, service, &template, running),
        };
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
    // The added slots get the new version too, so the update's trial must see them.
    fill(plan, restarts, service, &mut fresh);
    updates.start(plan, restarts, service, &current);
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
