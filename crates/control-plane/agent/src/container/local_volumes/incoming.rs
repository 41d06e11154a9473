//! Receives a slot's volumes for one task. They become volumes of this node only when all of them are on the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};

use swarm_engine::volume::SlotMark;
use swarm_files::durable::{self, ScratchDirectory};
use swarm_volume_copy::{Pass, Replica, VolumeHeader, Wire};

use super::error::VolumeError;
use super::inventory::{NEW, alias};
use super::{LocalVolumes, Order};

/// More volumes than any task mounts; each takes a few directories.
const VOLUMES_MAX: usize = 1024;

/// What has arrived so far. Dropping it removes the files, which blocks.
#[derive(Default)]
pub(super) struct Incoming {
    replicas: BTreeMap<String, (Replica, ScratchDirectory)>,
}

impl Incoming {
    pub(super) fn is_empty(&self) -> bool {
        self.replicas.is_empty()
    }

    /// Receives a pass while the slot's old task may run, and flushes it so that little is left to flush later.
    pub(super) fn catch_up(
        &mut self,
        volumes: &LocalVolumes,
        order: &Order,
        wire: &mut Wire<impl Read + Write>,
        progress: &mut dyn FnMut(u64),
    ) -> Result<(), VolumeError> {
        self.receive(volumes, order, Pass::Live, wire, progress)?;
        if let Some((_, directory)) = self.replicas.values().next() {
            durable::flush_file_system(directory.path()).map_err(VolumeError::Directory)?;
        }
        Ok(())
    }

    /// Receives the final pass, and stores the volumes as the copy with this ID. Returns their names.
    pub(super) fn take_over(
        &mut self,
        volumes: &LocalVolumes,
        order: &Order,
        copy_id: &str,
        wire: &mut Wire<impl Read + Write>,
        progress: &mut dyn FnMut(u64),
    ) -> Result<Vec<String>, VolumeError> {
        let headers = self.receive(volumes, order, Pass::Final, wire, progress)?;
        let received_count = headers.len();
        let mut replicas = std::mem::take(&mut self.replicas);
        let mut names = Vec::new();
        for VolumeHeader { name, labels } in headers {
            let (replica, _directory) =
                replicas.remove(&name).ok_or(VolumeError::UnexpectedVolumes)?;
            let slot = order.data.slot.clone();
            let mark =
                SlotMark { slot, copy_id: copy_id.to_owned(), name: name.clone(), received_count };
            let alias = alias(&name, NEW, copy_id, order.data.epoch);
            volumes.store().insert(&alias, labels, mark, &replica.data())?;
            names.push(name);
        }
        names.sort();
        Ok(names)
    }

    fn receive(
        &mut self,
        volumes: &LocalVolumes,
        order: &Order,
        pass: Pass,
        wire: &mut Wire<impl Read + Write>,
        progress: &mut dyn FnMut(u64),
    ) -> Result<Vec<VolumeHeader>, VolumeError> {
        let headers = wire.announced(pass)?;
        let names: BTreeSet<&String> = headers.iter().map(|header| &header.name).collect();
        let lacks_one =
            order.needs_data && order.expected_names().any(|name| !names.contains(name));
        if lacks_one || names.len() != headers.len() || names.len() > VOLUMES_MAX {
            return Err(VolumeError::UnexpectedVolumes);
        }
        // Not earlier, since the text would hide why the sender has refused the last attempt.
        progress(0);
        self.replicas.retain(|name, _| names.contains(name));
        for header in &headers {
            if !self.replicas.contains_key(&header.name) {
                let directory = volumes.store().scratch_directory()?;
                let replica = Replica::create(directory.path().join("replica"));
                let replica = replica.map_err(VolumeError::Directory)?;
                self.replicas.insert(header.name.clone(), (replica, directory));
            }
            self.replicas[&header.name].0.receive(wire, progress)?;
        }
        Ok(headers)
    }
}

impl LocalVolumes {
    /// Checks that the volumes can get their names here, and frees the space of earlier attempts.
    pub(super) fn make_room(&self, order: &Order, copy_id: &str) -> Result<(), VolumeError> {
        let inventory = self.inventory(order);
        for name in order.expected_names() {
            inventory.stale_occupant(name)?;
        }
        for name in inventory.leftovers(copy_id) {
            self.store().remove(name, true, &|name| self.engine.volumes().users(name))?;
        }
        Ok(())
    }
}
