//! Backups and restores of volumes. A backup must have every acknowledged write. After an adoption the slot must see the
//! restored writes, and no later command may bring the restored state back a second time.

use std::collections::{BTreeMap, BTreeSet};

use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::volume_order::Step;
use swarm_proto::v1::{JobStatus, ReplicatedJob, Resource, Service, Task, Version};
use swarm_slot_copies::leader::{self, adoption, backups};
use swarm_slot_copies::node::Order;
use swarm_task_rules::labels::backup::ADOPT;

use super::Model;
use super::command::set_label;
use super::machine::Stored;

/// The writes in each volume, by its name.
pub(super) type Content = BTreeMap<String, BTreeSet<u64>>;

/// What the jobs have stored and restored.
#[derive(Default)]
pub(super) struct Archive {
    /// The newest backup of each slot.
    saved: BTreeMap<String, Content>,
    /// By the copies' IDs. A copy leaves this when it is adopted, so a second adoption excuses no loss.
    pub(super) restored: BTreeMap<String, Content>,
    /// The writes in all backups.
    pub(super) ever_saved: BTreeSet<u64>,
}

impl Model {
    /// Replaces the job with this label by a new one.
    pub(super) fn run_job(&mut self, label: &str, target: &str) {
        let name = format!("{}-{target}", label.replace('.', "-"));
        if let Some(old) = self.world.tables.by_name::<Service>(&name).map(|it| it.id.clone()) {
            self.world.delete::<Service>(&old);
        }
        self.serial += 1;
        let id = format!("job{}", self.serial);
        self.world.service(
            &id,
            Mode::ReplicatedJob(ReplicatedJob { max_concurrent: 1, total_completions: 1 }),
        );
        self.world.change::<Service>(&id, |job| {
            job.job_status =
                Some(JobStatus { job_iteration: Some(Version::default()), ..JobStatus::default() });
            let spec = job.spec.get_or_insert_default();
            spec.annotations.get_or_insert_default().name = name;
            set_label(spec, label, Some(target));
        });
    }

    pub(super) fn adopt(&mut self, name: &str, is_set: bool) {
        let tables = self.world.tables.clone();
        let own = backups::all(&tables).filter(|it| it.slot.starts_with(name));
        let mut ids: Vec<_> = own.filter_map(|mut it| Some(it.restores.pop()?.id)).collect();
        // The manager refuses these, since their nodes no longer report their volumes.
        ids.retain(|id| !self.console.staged_ids.contains(id));
        let label = Some(ids.join(",")).filter(|it| is_set && !it.is_empty());
        self.update(name, |spec| {
            let mut new = spec.clone();
            set_label(&mut new, ADOPT, label.as_deref());
            if new
                .annotations
                .as_ref()
                .is_some_and(|it| adoption::check(&tables, it, spec.annotations.as_ref()).is_ok())
            {
                *spec = new;
            }
        });
    }

    /// Does the whole work of a job's task, and returns the names of its volumes.
    pub(super) fn do_job(
        &mut self,
        index: usize,
        task: &Task,
        order: &Order,
    ) -> Result<Vec<String>, String> {
        let slot = &order.data.slot;
        let machine = &mut self.machines[index];
        if order.step == Step::BackUp {
            let sources = machine.inventory(order).backup_sources().map_err(|it| it.to_string())?;
            let copy: Content = sources
                .into_iter()
                .map(|(name, it)| (name, machine.disk[&it].writes.clone()))
                .collect();
            for (name, expected) in self.writes.acknowledged.get(slot).into_iter().flatten() {
                let is_whole = copy.get(name).is_none_or(|found| found.is_superset(expected));
                assert!(
                    is_whole,
                    "the backup of {name} in {slot} lacks writes:\n{}",
                    self.describe()
                );
            }
            self.archive.ever_saved.extend(copy.values().flatten());
            self.archive.saved.insert(slot.clone(), copy.clone());
            return Ok(copy.into_keys().collect());
        }
        let mut content = Content::new();
        for (name, volume) in order.restored_volumes(&task.id) {
            let saved = self.archive.saved.get(slot).and_then(|saved| saved.get(&name));
            // The marker tells the restored volume from the one that it replaces.
            let marker = u64::MAX - self.serial as u64;
            let writes: BTreeSet<_> =
                saved.into_iter().flatten().copied().chain([marker]).collect();
            content.insert(name, writes.clone());
            machine.disk.entry(volume.name).or_insert(Stored { marks: volume.marks, writes });
        }
        self.archive.restored.entry(task.id.clone()).or_insert(content);
        Ok(order.mounted_names.clone())
    }

    /// An older state of the swarm does not know of an adoption whose volumes no task has used yet, and returns to the old ones.
    pub(super) fn forget_adoptions(&mut self) {
        let marks = self.machines.iter().flat_map(|it| it.disk.values()).flat_map(|it| &it.marks);
        let unused: Vec<_> =
            marks.filter(|mark| mark.generation == 0).map(|mark| mark.slot.clone()).collect();
        unused.iter().for_each(|slot| self.release(slot));
    }

    /// From an adoption on, its slot and those that share a volume with it must see the restored writes instead of their own.
    pub(super) fn notice_adoptions(&mut self) {
        let tables = self.world.tables.clone();
        let records: Vec<_> = tables.iter::<Resource>().filter_map(|it| leader::read(it)).collect();
        let mut adopters: Vec<_> = records.iter().collect();
        adopters.sort_by_key(|data| data.generation);
        for data in adopters {
            let copies =
                data.adopted_ids.iter().rev().filter_map(|id| self.archive.restored.remove(id));
            let Some(mut content) = copies.last() else { continue };
            // The operator may have removed the restored volumes.
            let disks = || self.machines.iter().flat_map(|machine| machine.disk.values());
            content.retain(|_, writes| disks().any(|it| it.writes.is_superset(writes)));
            for other in records
                .iter()
                .filter(|it| it.node_id == data.node_id && !it.replaced_names.is_empty())
            {
                let kept = self.writes.acknowledged.get(&other.slot).cloned();
                self.release(&other.slot);
                let mut kept = kept.unwrap_or_default();
                kept.retain(|name, _| !other.replaced_names.contains(name));
                self.writes.acknowledged.insert(other.slot.clone(), kept);
            }
            // The slot must still see its writes in the volumes that the copy lacks.
            let mut kept = self.writes.acknowledged.get(&data.slot).cloned().unwrap_or_default();
            kept.retain(|name, _| data.kept_volumes.iter().any(|it| it.name == *name));
            content.extend(kept);
            self.release(&data.slot);
            content.retain(|name, _| !data.replaced_names.contains(name));
            self.writes.acknowledged.insert(data.slot.clone(), content);
        }
    }
}
