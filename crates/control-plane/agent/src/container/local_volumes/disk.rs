//! Shows the engine's volumes to the crate `slot-copies`, and applies its decisions.

use std::collections::HashSet;

use swarm_engine::volume::{SlotMark, VolumeState};
use swarm_proto::v1::VolumeCensus;
use swarm_slot_copies::node::{Change, Inventory, Mark, Order, Volume, census};

use super::LocalVolumes;
use super::error::VolumeError;

impl LocalVolumes {
    /// The copies of slots' data on this node.
    pub(crate) fn census(&self) -> VolumeCensus {
        census(&volumes(self.store().select(|_, marks| !marks.is_empty())))
    }

    pub(super) fn inventory<'a>(&self, order: &'a Order) -> Inventory<'a> {
        Inventory { order, volumes: volumes(self.concerned(order)) }
    }

    /// The volumes that have a mark of one of the order's slots, or that have or had one of its names, except standbys.
    pub(super) fn concerned(&self, order: &Order) -> Vec<VolumeState> {
        let names: HashSet<&str> = order.names().map(String::as_str).collect();
        let slots: HashSet<&String> = order.records().map(|data| &data.slot).collect();
        let mut states = self.store().select(|name, marks| {
            names.contains(name)
                || marks
                    .iter()
                    .any(|mark| slots.contains(&mark.slot) || names.contains(&*mark.name))
        });
        states.retain(|state| to_volume(state.clone()).side().is_none());
        states
    }

    pub(super) fn named(&self, name: &str) -> Option<VolumeState> {
        self.store().select(|other, _| other == name).pop()
    }

    /// Waits for the disk.
    pub(super) fn apply(&self, changes: Vec<Change>) -> Result<(), VolumeError> {
        for change in changes {
            match change {
                Change::Rename(from, to) => {
                    if let Some(id) =
                        self.named(&from).and_then(|mut volume| volume.mounted_by.pop())
                    {
                        return Err(VolumeError::InUse { name: from, container: self.user(&id).0 });
                    }
                    self.store().rename(&from, &to)?;
                }
                Change::Mark(name, mark) => self.store().mark(&name, to_stored(mark))?,
                Change::SetMarks(name, marks) => {
                    self.store().set_marks(&name, marks.into_iter().map(to_stored).collect())?;
                }
                Change::Remove(name) => {
                    self.store().remove(&name, true, &|name| self.engine.volumes().users(name))?;
                }
            }
        }
        Ok(())
    }
}

pub(super) fn to_stored(mark: Mark) -> SlotMark {
    let Mark { slot, copy_id, name, received_count, lineage, generation, companion_epoch } = mark;
    SlotMark { slot, copy_id, name, received_count, lineage, generation, companion_epoch }
}

fn from_stored(mark: SlotMark) -> Mark {
    let SlotMark { slot, copy_id, name, received_count, lineage, generation, companion_epoch } =
        mark;
    Mark { slot, copy_id, name, received_count, lineage, generation, companion_epoch }
}

pub(in crate::container) fn to_volume(state: VolumeState) -> Volume {
    Volume { name: state.name, marks: state.marks.into_iter().map(from_stored).collect() }
}

fn volumes(states: Vec<VolumeState>) -> Vec<Volume> {
    states.into_iter().map(to_volume).collect()
}
