//! The control loop for backups and restores: writes what `job_orders` decides, and records the tasks that have succeeded.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use swarm_proto::id::ServiceId;
use swarm_proto::v1::{
    GoodBackup, Resource, RestoredCopy, Service, SlotBackups, SlotData, Task, TaskState,
};
use swarm_store::{Change, Confinement, ControlLoop, Object as _, PORTION, Tables, Write};
use swarm_task_rules::labels::backup::{STATE_SLOT, takes_any_slot};
use swarm_task_rules::labels::volumes::has_label;
use swarm_task_rules::labels::{DataJob, repository};

use super::events::completed;
use super::{backups, job_orders, record, replicas};
use crate::shrinkage;
use swarm_task_rules::placement::is_active;

/// The records that a plan has looked at, by their slots.
type Records = BTreeMap<String, SlotBackups>;

/// Keeps the orders of the jobs' tasks and the records of backups up to date.
#[derive(Debug, Default)]
pub struct DataJobs {
    unchecked: BTreeSet<ServiceId>,
    /// The jobs with a task that has not started. Its order depends on nodes, services, slots and their tasks.
    waiting: BTreeSet<ServiceId>,
    /// The copies that slots have adopted, by the slots' names.
    adoptions: BTreeMap<String, Vec<String>>,
    is_behind: bool,
}

impl ControlLoop for DataJobs {
    fn name(&self) -> &'static str {
        "backups of local volumes"
    }

    fn resync(&mut self, _now: SystemTime, tables: &Tables) {
        *self = Self::default();
        tables.iter::<Task>().for_each(|task| self.track(task));
        tables.iter::<Resource>().for_each(|resource| self.note_adoptions(resource));
    }

    fn observe(&mut self, _now: SystemTime, _tables: &Tables, change: &Change) {
        match change {
            Change::Task(delta) => {
                delta.new.iter().for_each(|task| self.track(task));
                if !delta.new.iter().any(|task| has_label(task)) {
                    return;
                }
            }
            Change::Resource(delta) => {
                delta.new.iter().for_each(|resource| self.note_adoptions(resource))
            }
            Change::Service(_) | Change::Node(_) => {}
            _ => return,
        }
        self.unchecked.append(&mut self.waiting);
    }

    fn plan(&mut self, now: SystemTime, tables: &Tables) -> Vec<Write> {
        let mut writes = Vec::new();
        let mut records = Records::new();
        let confinement = std::cell::LazyCell::new(|| Confinement::of(tables));
        while writes.len() + records.len() < PORTION
            && let Some(id) = self.unchecked.pop_first()
        {
            let Some(job) = tables.get::<Service>(&id) else { continue };
            let tasks = tables.tasks_by_service(&id);
            let unstarted: Vec<_> =
                tasks.filter(|task| is_active(task) && task.state() < TaskState::Running).collect();
            if !unstarted.is_empty() {
                self.waiting.insert(id.clone());
            }
            // The tasks that don't fit get their turn when these writes are observed.
            let revised = unstarted
                .iter()
                .filter_map(|task| job_orders::revised(tables, &confinement, task, now));
            writes.extend(revised.take(PORTION).map(|task| Write::UpdateTask(Box::new(task))));
            record_successes(tables, job, &mut records);
        }
        // An older leader would drop the adoptions from a slot's own record, but leaves this one alone.
        for (slot, ids) in std::mem::take(&mut self.adoptions) {
            let copies = &mut record_of(tables, &mut records, &slot).restores;
            copies.iter_mut().for_each(|copy| copy.is_adopted |= ids.contains(&copy.id));
        }
        records.retain(|slot, record| *record != backups::of(tables, slot));
        writes.extend(backups::KIND.put_all(tables, &records));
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

impl DataJobs {
    fn track(&mut self, task: &Task) {
        if DataJob::of_task(task).is_some() {
            self.unchecked.insert(task.service_id());
        }
    }

    fn note_adoptions(&mut self, resource: &Resource) {
        if let Some(data) = record::read(resource).filter(|data| !data.adopted_ids.is_empty()) {
            self.adoptions.insert(data.slot, data.adopted_ids);
        }
    }
}

/// Adds every restore that a job has completed to the records, and each slot's newest backup.
fn record_successes(tables: &Tables, job: &Service, records: &mut Records) {
    let tasks = tables.tasks_by_service(&job.id);
    let mut tasks: Vec<_> = tasks.filter(|task| task.state() == TaskState::Complete).collect();
    tasks.sort_by_key(|task| std::cmp::Reverse(task.job_iteration.map(|run| run.index)));
    let mut backed_up = BTreeSet::new();
    for task in tasks {
        let Some(kind) = DataJob::of_task(task) else { continue };
        // Only the node's report shows that a task had the data. A Docker Engine would run the job without the data.
        let Some(names) = completed(task, &task.id) else { continue };
        let slot = ordered_data(task).map_or(STATE_SLOT, |data| data.slot.as_str());
        let record = record_of(tables, records, slot);
        if matches!(kind, DataJob::Restore(_)) {
            backups::add_restore(record, restored_copy(task, names));
        } else if backed_up.insert(slot) {
            let service = record::service_of(tables, slot);
            // A replica that has lost its data may never have had a backup of its own.
            let of_any_replica = service
                .filter(|_| takes_any_slot(task.service_annotations.as_ref()))
                .and_then(|service| replicas::last_backup(tables, service, job));
            let last = of_any_replica.as_ref().map(|(_, backup)| backup).or(record.backups.last());
            let mut backup = good_backup(job, task, names);
            let labels = service.and_then(Service::annotations);
            backup.usual_sizes = shrinkage::usual_after(last, &backup.sizes, labels);
            backups::add_backup(record, backup);
        }
    }
}

/// The slot's record in a task's order. A backup of the swarm's state has none.
fn ordered_data(task: &Task) -> Option<&SlotData> {
    task.local_volumes.as_ref()?.data.as_ref()
}

/// The copy that a task has restored into the volumes with these names.
fn restored_copy(task: &Task, names: &[String]) -> RestoredCopy {
    let order = task.local_volumes.as_deref();
    let backup_id = repository::backup_id(task);
    RestoredCopy {
        id: task.id.clone(),
        node_id: task.node_id.clone(),
        volume_names: names.to_vec(),
        restore_count: ordered_data(task).map_or(0, |data| data.restore_count),
        is_adopted: false,
        begun_at: task.meta().and_then(|meta| meta.created_at),
        lost_era: order.map_or_default(|order| order.lost_era.clone()),
        backup_id: backup_id.unwrap_or_default().to_owned(),
        taken_ms: super::report(task).map_or(0, |report| report.taken_ms),
        is_temporary: backup_id.is_some(),
    }
}

/// The backup that a task has made of the volumes with these names, still without its usual sizes.
fn good_backup(job: &Service, task: &Task, names: &[String]) -> GoodBackup {
    let order = task.local_volumes.as_deref();
    let report = super::report(task).cloned().unwrap_or_default();
    GoodBackup {
        job_name: job.name().to_owned(),
        task_id: task.id.clone(),
        // This is the leader's time of the report. A node's clock may be wrong.
        finished_at: task.meta().and_then(|meta| meta.updated_at),
        volume_names: names.to_vec(),
        usual_sizes: Vec::new(),
        sizes: report.sizes,
        stray_paths: report.stray_paths,
        uncovered_names: order.map_or_default(|order| order.uncovered_names.clone()),
        generation: ordered_data(task).map_or(0, |data| data.generation),
    }
}

fn record_of<'a>(tables: &Tables, records: &'a mut Records, slot: &str) -> &'a mut SlotBackups {
    records.entry(slot.to_owned()).or_insert_with(|| backups::of(tables, slot))
}
