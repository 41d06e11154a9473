//! A plan in progress: applies writes to a copy of the tables, so that later decisions see earlier ones.
//!
//! Several decisions about one task become one write. Copying the tables copies only a pointer, and the originals don't
//! change. Only the reaper deletes tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use swarm_proto::id::{ServiceId, TaskId};
use swarm_proto::v1::{Service, Task, TaskState};
use swarm_store::{Tables, Write};

use crate::stop_delay;

/// The copied tables and their changes.
pub(crate) struct Plan {
    pub(crate) now: SystemTime,
    pub(crate) tables: Tables,
    tasks: BTreeMap<TaskId, Operation>,
    services: BTreeSet<ServiceId>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    Create,
    Update,
}

impl Plan {
    pub(crate) fn new(now: SystemTime, tables: &Tables) -> Self {
        Self { now, tables: tables.clone(), tasks: BTreeMap::new(), services: BTreeSet::new() }
    }

    /// The number of planned writes.
    pub(crate) fn len(&self) -> usize {
        self.tasks.len() + self.services.len()
    }

    pub(crate) fn create_task(&mut self, task: Task) {
        let id = task.id.clone();
        if self.tables.create(task).is_ok() {
            self.tasks.insert(id.into(), Operation::Create);
        }
    }

    pub(crate) fn update_task(&mut self, id: &str, change: impl FnOnce(&mut Task)) {
        let Some(task) = self.tables.get::<Task>(id) else { return };
        let mut task = Task::clone(task);
        change(&mut task);
        if self.tables.update(task).is_ok() {
            self.tasks.entry(id.into()).or_insert(Operation::Update);
        }
    }

    /// Moves a task's desired state forward, never backward.
    pub(crate) fn desire(&mut self, id: &str, state: TaskState) {
        let task = self.tables.get::<Task>(id);
        let service = task.and_then(|task| self.tables.get::<Service>(&task.service_id)).cloned();
        self.desire_for(service.as_deref(), id, state);
    }

    /// Like [`Plan::desire`], for a task whose service may no longer be in the tables.
    pub(crate) fn desire_for(&mut self, service: Option<&Service>, id: &str, state: TaskState) {
        let Some(before) = self.tables.get::<Task>(id).map(|task| task.desired_state()) else {
            return;
        };
        if before >= state {
            return;
        }
        let begins_to_stop = before < TaskState::Shutdown && state >= TaskState::Shutdown;
        self.update_task(id, |task| {
            task.set_desired_state(state);
            if let Some(service) = service.filter(|_| begins_to_stop) {
                stop_delay::inherit(task, service);
            }
        });
    }

    pub(crate) fn update_service(&mut self, id: &str, change: impl FnOnce(&mut Service)) {
        let Some(service) = self.tables.get::<Service>(id) else { return };
        let mut service = Service::clone(service);
        change(&mut service);
        if self.tables.update(service).is_ok() {
            self.services.insert(id.into());
        }
    }

    /// The writes: services first, then tasks, each by identifier.
    pub(crate) fn into_writes(self) -> Vec<Write> {
        let Self { tables, tasks, services, .. } = self;
        let services = services.into_iter().filter_map(|id| {
            let service = tables.get::<Service>(&id)?;
            Some(Write::UpdateService(Box::new(Service::clone(service))))
        });
        let tasks = tasks.into_iter().filter_map(|(id, operation)| {
            let task = Box::new(Task::clone(tables.get::<Task>(&id)?));
            Some(match operation {
                Operation::Create => Write::CreateTask(task),
                Operation::Update => Write::UpdateTask(task),
            })
        });
        services.chain(tasks).collect()
    }
}

/// Removes the first `max` elements from a set and returns them.
pub(crate) fn first<T: Ord>(set: &mut BTreeSet<T>, max: usize) -> BTreeSet<T> {
    match set.iter().nth(max) {
        None => std::mem::take(set),
        Some(_) => (0..max).filter_map(|_| set.pop_first()).collect(),
    }
}
