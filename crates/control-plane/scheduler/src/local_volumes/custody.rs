//! The control loop: collects the slots that a change may concern, and writes what `slot` decides for them.

use std::collections::BTreeSet;
use std::time::SystemTime;

use swarm_proto::v1::{Service, Task};
use swarm_store::{Change, ControlLoop, PORTION, Tables, Write};

use super::slot::Slot;
use super::{is_tied, names, record};

/// Without the label, only this many slots of a service have a record. Larger services hardly have data of their own
/// in each slot, and each record takes memory on every manager.
const OBSERVED_SLOTS_MAX: u64 = 1000;
/// The most slots that one plan checks; takes a few milliseconds.
const CHECKS_MAX: usize = 1000;

/// The ID of a service, and the number of a slot.
type SlotKey = (String, u64);

/// Keeps the records of slots and the orders of tasks up to date.
#[derive(Debug, Default)]
pub struct Custody {
    unchecked: BTreeSet<SlotKey>,
    /// Slots with a task that does not run yet. Only their orders depend on nodes.
    starting: BTreeSet<SlotKey>,
    may_have_leftovers: bool,
    is_behind: bool,
}

impl ControlLoop for Custody {
    fn name(&self) -> &'static str {
        "custody of local volumes"
    }

    fn resync(&mut self, _now: SystemTime, tables: &Tables) {
        *self = Self { may_have_leftovers: true, ..Self::default() };
        tables.iter::<Task>().for_each(|task| self.track(task));
    }

    fn observe(&mut self, _now: SystemTime, tables: &Tables, change: &Change) {
        match change {
            Change::Task(delta) => {
                if let Some(task) = delta.new.as_ref().or(delta.old.as_ref()) {
                    self.track(task);
                }
            }
            Change::Service(delta) => match (&delta.old, &delta.new) {
                // Changes of the labels, or of the constraints, matter only to tasks with the label.
                (Some(old), Some(new)) if has_label(new) && old.spec != new.spec => {
                    tables.tasks_by_service(&new.id).for_each(|task| self.track(task));
                }
                (_, None) => self.may_have_leftovers = true,
                _ => {}
            },
            Change::Node(_) => self.unchecked.append(&mut self.starting),
            _ => {}
        }
    }

    fn plan(&mut self, now: SystemTime, tables: &Tables) -> Vec<Write> {
        let mut writes = Vec::new();
        let mut definition = record::define_kind(tables);
        for _ in 0..CHECKS_MAX {
            let Some(key) = self.unchecked.pop_first() else { break };
            self.starting.remove(&key);
            let Some(service) = tables.get::<Service>(&key.0) else { continue };
            let slot = Slot::new(tables, service, key.1);
            let stored = record::get(tables, slot.name());
            let data = slot.next_record(stored.clone());
            // The record comes first: the orders follow from it, and may end up in a later log entry.
            if let Some(data) = data.as_ref().filter(|_| data != stored) {
                writes.extend(definition.take());
                writes.push(record::put(tables, data));
            }
            writes.extend(slot.task_writes(now, data.as_ref()));
            if slot.is_starting() {
                self.starting.insert(key);
            }
            if writes.len() >= PORTION {
                break;
            }
        }
        if std::mem::take(&mut self.may_have_leftovers) {
            writes.extend(record::delete_leftovers(tables));
        }
        self.is_behind = !self.unchecked.is_empty();
        writes
    }

    fn is_behind(&self) -> bool {
        self.is_behind
    }

    fn wakeup(&self) -> Option<SystemTime> {
        None
    }
}

impl Custody {
    fn track(&mut self, task: &Task) {
        let is_observed = (1..=OBSERVED_SLOTS_MAX).contains(&task.slot)
            && task.job_iteration.is_none()
            && names::has_volumes(task);
        if is_observed || is_tied(task) {
            self.unchecked.insert((task.service_id.clone(), task.slot));
        }
    }
}

fn has_label(service: &Service) -> bool {
    super::slot::policy(service).is_some()
}
