//! Decides which volumes a backup reads, how a restore names its volumes, and what makes way when they are adopted.

use std::collections::BTreeMap;

use swarm_proto::v1::SlotData;

use super::error::Conflict;
use super::inventory::{Change, Inventory, Part, current_mark};
use super::order::Order;
use super::volume::{CopyState, Mark, RESTORED, Volume};

/// The name that a restored volume has until its slot uses it.
pub fn restored_name(name: &str, copy_id: &str) -> String {
    CopyState::Restored.name(name, copy_id)
}

/// Whether [`restored_name`] may have made this name.
pub fn is_restored_name(name: &str) -> bool {
    name.contains(RESTORED)
}

impl Order {
    /// The volumes in which a task stores what it has restored, each with the name under which the slot will mount it.
    pub fn restored_volumes(&self, task_id: &str) -> Vec<(String, Volume)> {
        let volume = |name: &String| {
            let mark = Mark {
                slot: self.data.slot.clone(),
                copy_id: task_id.to_owned(),
                name: name.clone(),
                received_count: self.mounted_names.len(),
                // Without a lineage and a generation, no search takes the copy for the current one.
                ..Mark::default()
            };
            (name.clone(), Volume { name: restored_name(name, task_id), marks: vec![mark] })
        };
        self.mounted_names.iter().map(volume).collect()
    }
}

impl Inventory<'_> {
    /// The present name of each volume of the current copy, by the name under which tasks mount it.
    ///
    /// # Errors
    /// If this node does not have the current data.
    pub fn backup_sources(&self) -> Result<BTreeMap<String, String>, Conflict> {
        let data = &self.order.data;
        let parts = self.marked_parts(data);
        if let Some(part) = parts.iter().find(|part| self.is_handed_over(part)) {
            return Err(Conflict::HandedOver(part.name.to_owned()));
        }
        let sources: BTreeMap<_, _> =
            parts.iter().map(|it| (it.name.to_owned(), it.volume.name.clone())).collect();
        let missing = self.order.expected_names().find(|name| !sources.contains_key(*name));
        match missing.or(data.volume_names.first().filter(|_| sources.is_empty())) {
            Some(name) => {
                Err(Conflict::Missing { name: name.clone(), copy_id: data.copy_id.clone() })
            }
            None => Ok(sources),
        }
    }

    /// The rename that frees a name for an adopted volume. The user has asked to replace whatever has that name.
    pub(crate) fn make_way_for_restored(&self, part: &Part<'_>) -> Option<Change> {
        let is_adopted = part.state == CopyState::Restored || self.order.data.is_switching;
        let old = self.named(part.name).filter(|old| is_adopted && !self.is_current(old))?;
        Some(self.set_aside(old, part.name))
    }

    /// The renames of replaced volumes that are not in place. Their marks would count again once the switch has ended.
    pub(crate) fn retire_replaced(&self, parts: &[Part<'_>]) -> Vec<Change> {
        let data = &self.order.data;
        let others =
            self.volumes.iter().filter(|it| parts.iter().all(|part| part.volume.name != it.name));
        let changes = others.filter_map(|volume| {
            let mark = current_mark(volume, data).filter(|mark| is_replaced(mark, data))?;
            let is_aside =
                matches!(volume.state(mark)?, CopyState::InPlace | CopyState::GivenUp(_));
            (!is_aside).then(|| self.set_aside(volume, &mark.name))
        });
        changes.collect()
    }

    /// Whether a restored volume may get its name: all volumes of its copy exist, and none has had that name before.
    pub(crate) fn is_usable(&self, part: &Part<'_>) -> bool {
        let marks: Vec<_> =
            self.volumes.iter().filter_map(|volume| current_mark(volume, part.data)).collect();
        let count = current_mark(part.volume, part.data).map_or(0, |mark| mark.received_count);
        marks.len() >= count && marks.iter().filter(|mark| mark.name == part.name).count() == 1
    }

    fn set_aside(&self, volume: &Volume, name: &str) -> Change {
        let copy_id = volume.marks.first().map_or("unmarked", |mark| &mark.copy_id);
        Change::Rename(
            volume.name.clone(),
            CopyState::GivenUp(self.order.data.epoch).name(name, copy_id),
        )
    }

    fn is_current(&self, volume: &Volume) -> bool {
        self.order
            .records()
            .flat_map(|data| self.marked_parts(data))
            .any(|part| part.volume.name == volume.name)
    }
}

/// Whether another slot's adoption has replaced the volume with this mark.
pub(crate) fn is_replaced(mark: &Mark, data: &SlotData) -> bool {
    data.replaced_names.contains(&mark.name) && mark.copy_id != data.copy_id
}
