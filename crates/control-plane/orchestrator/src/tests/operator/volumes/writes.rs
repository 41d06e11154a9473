//! The writes that each slot must see, and the few things that excuse their loss.

use std::collections::{BTreeMap, BTreeSet};

use swarm_proto::v1::{Node, Resource};
use swarm_slot_copies::leader;

use super::Model;
use super::machine::{Container, Link};

/// What tasks have written.
#[derive(Default)]
pub(super) struct Writes {
    counter: u64,
    /// By slot and volume.
    pub(super) acknowledged: BTreeMap<String, BTreeMap<String, BTreeSet<u64>>>,
    /// Slots that have gone on without their data, and so have left a copy that looks current.
    forked: BTreeSet<String>,
    /// Whether the operator has done something after which a slot may need a way out.
    pub(super) may_be_missing: bool,
    pub(super) was_restored: bool,
    /// Whether the operator has removed a volume.
    pub(super) has_removed: bool,
}

impl Model {
    /// Checks what a container sees.
    pub(super) fn read(&self, index: usize, container: &Container) {
        let Some(expected) = self.writes.acknowledged.get(&container.slot) else { return };
        for (name, expected) in expected.iter().filter(|(name, _)| container.names.contains(name)) {
            let found = &self.machines[index].disk[name].writes;
            let slot = &container.slot;
            assert!(
                found.is_superset(expected),
                "{slot} on m{index} has {found:?} of {expected:?} in {name}:\n{}",
                self.describe()
            );
        }
    }

    pub(super) fn write(&mut self, index: usize, container: &Container) {
        if container.is_protected {
            self.read(index, container);
        }
        for name in &container.names {
            self.writes.counter += 1;
            let volume = self.machines[index].disk.get_mut(name).expect("a mounted volume");
            volume.writes.insert(self.writes.counter);
            if container.is_protected {
                let of_slot = self.writes.acknowledged.entry(container.slot.clone()).or_default();
                of_slot.entry(name.clone()).or_default().insert(self.writes.counter);
            }
        }
    }

    /// The slot's data was given up, or the slot has run without the label.
    pub(super) fn release(&mut self, slot: &str) {
        self.writes.acknowledged.remove(slot);
        self.writes.forked.insert(slot.to_owned());
        self.writes.may_be_missing = true;
        let containers = self.machines.iter_mut().flat_map(|it| it.containers.values_mut());
        containers.filter(|it| it.slot == slot).for_each(|it| it.is_protected = false);
    }

    /// `docker volume rm`. The removal of an old copy excuses nothing.
    pub(super) fn remove_volume(&mut self, index: usize, name: &String) {
        if self.machines[index].users(name).next().is_some() {
            return;
        }
        let Some(removed) = self.machines[index].disk.remove(name) else { return };
        self.writes.may_be_missing = true;
        self.writes.has_removed = true;
        let mut volumes = self.machines.iter().flat_map(|machine| &machine.disk);
        let is_superseded = name.contains(".old-")
            && volumes
                .any(|(other, it)| !other.contains('.') && it.writes.is_superset(&removed.writes));
        if !is_superseded {
            let all = self.writes.acknowledged.values_mut().flat_map(BTreeMap::values_mut);
            all.for_each(|writes| writes.retain(|write| !removed.writes.contains(write)));
        }
    }

    /// After a restore, nobody can know of the data on a machine that stays away, if another copy looks current, or if
    /// the backup has neither the machine nor the data.
    pub(super) fn release_unknowable(&mut self, index: usize) {
        let machine = &self.machines[index];
        let tables = &self.world.tables;
        let node = tables.get::<Node>(&machine.node_id);
        let restore_count = tables.cluster().map(|cluster| cluster.restore_count);
        let has_reported =
            node.and_then(|it| Some(it.status.as_ref()?.restore_count)) == restore_count;
        if has_reported || machine.link != Link::Down || !self.writes.was_restored {
            return;
        }
        let is_recorded = |slot: &String| {
            let mut records = tables.iter::<Resource>().filter_map(|it| leader::read(it));
            records.any(|data| data.slot == *slot && data.is_marked)
        };
        let slots = machine.disk.values().flat_map(|it| &it.marks).map(|mark| mark.slot.clone());
        let slots: Vec<_> = slots
            .filter(|it| self.writes.forked.contains(it) || (node.is_none() && !is_recorded(it)))
            .collect();
        slots.iter().for_each(|slot| self.release(slot));
    }
}
