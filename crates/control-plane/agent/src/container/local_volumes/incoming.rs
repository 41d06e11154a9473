//! Receives a slot's volumes for one task. They become volumes of this node only when all of them are on the disk.

use std::collections::BTreeMap;
use std::io::{Read, Write};

use swarm_files::durable::{self, ScratchDirectory};
use swarm_slot_copies::node::{Arrival, Conflict};
use swarm_volume_copy::{Pass, Replica, VolumeHeader, Wire};
use tracing::info;

use super::disk::to_stored;
use super::error::VolumeError;
use super::{LocalVolumes, Order};
use crate::remarks::Remarks;

/// What has arrived so far. Dropping it removes the files, which blocks.
#[derive(Default)]
pub(super) struct Incoming {
    replicas: BTreeMap<String, (Replica, ScratchDirectory)>,
}

impl Incoming {
    pub(super) fn is_empty(&self) -> bool {
        self.replicas.is_empty()
    }

    /// Begins with a copy of the standbys that this node has of the order's slots. They stay as they are, since the
    /// other node may die during the move.
    pub(super) fn seed(
        &mut self,
        volumes: &LocalVolumes,
        order: &Order,
        remarks: &Remarks,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<(), VolumeError> {
        for (name, standby) in
            order.records().flat_map(|data| volumes.standby_directories(&data.slot))
        {
            if self.replicas.contains_key(&name) {
                continue;
            }
            remarks.progress("copying the standby of its data");
            // The passes bring whatever is missing or has changed meanwhile.
            if let Err(error) = self.replica(volumes, &name)?.seed(&standby, is_cancelled) {
                info!(volume = name, %error, "failed to copy the whole standby");
            }
        }
        Ok(())
    }

    /// Receives a pass while the slot's old task may run, and flushes it so that little is left to flush later.
    pub(super) fn catch_up(
        &mut self,
        volumes: &LocalVolumes,
        order: &Order,
        task_id: &str,
        wire: &mut Wire<impl Read + Write>,
        progress: &mut dyn FnMut(u64),
    ) -> Result<(), VolumeError> {
        let headers = wire.announced(Pass::Live)?;
        // The old task must not stop for volumes that can't be stored here.
        arrival(volumes, order, task_id, &headers)?;
        self.receive(volumes, &headers, wire, progress)?;
        if let Some((_, directory)) = self.replicas.values().next() {
            durable::flush_file_system(directory.path()).map_err(VolumeError::Directory)?;
        }
        Ok(())
    }

    /// Receives the final pass, and stores the volumes as this task's copy. Returns the names of its slot's volumes.
    pub(super) fn take_over(
        &mut self,
        volumes: &LocalVolumes,
        order: &Order,
        task_id: &str,
        wire: &mut Wire<impl Read + Write>,
        progress: &mut dyn FnMut(u64),
    ) -> Result<Vec<String>, VolumeError> {
        let headers = wire.announced(Pass::Final)?;
        // A conflict should end the pass before any data is transferred.
        arrival(volumes, order, task_id, &headers)?;
        self.receive(volumes, &headers, wire, progress)?;
        // The node's volumes may have changed during the pass.
        let arrival = arrival(volumes, order, task_id, &headers)?;
        volumes.apply(arrival.changes)?;
        let mut labels: BTreeMap<_, _> =
            headers.into_iter().map(|it| (it.name, it.labels)).collect();
        let mut replicas = std::mem::take(&mut self.replicas);
        for (name, volume) in arrival.volumes {
            let (replica, _directory) =
                replicas.remove(&name).ok_or(Conflict::UnexpectedVolumes)?;
            let labels = labels.remove(&name).unwrap_or_default();
            let marks = volume.marks.into_iter().map(to_stored).collect();
            volumes.store().insert(&volume.name, labels, marks, &replica.data())?;
        }
        Ok(volumes.inventory(order).received(task_id).unwrap_or_default())
    }

    fn receive(
        &mut self,
        volumes: &LocalVolumes,
        headers: &[VolumeHeader],
        wire: &mut Wire<impl Read + Write>,
        progress: &mut dyn FnMut(u64),
    ) -> Result<(), VolumeError> {
        // Not earlier, since the text would hide why the sender has refused the last attempt.
        progress(0);
        self.replicas.retain(|name, _| headers.iter().any(|header| header.name == *name));
        for header in headers {
            self.replica(volumes, &header.name)?.receive(wire, progress)?;
        }
        Ok(())
    }

    fn replica(&mut self, volumes: &LocalVolumes, name: &str) -> Result<&Replica, VolumeError> {
        if !self.replicas.contains_key(name) {
            let directory = volumes.store().scratch_directory()?;
            let replica = Replica::create(directory.path().join("replica"));
            let replica = replica.map_err(VolumeError::Directory)?;
            self.replicas.insert(name.to_owned(), (replica, directory));
        }
        Ok(&self.replicas[name].0)
    }
}

fn arrival(
    volumes: &LocalVolumes,
    order: &Order,
    task_id: &str,
    headers: &[VolumeHeader],
) -> Result<Arrival, Conflict> {
    let names: Vec<String> = headers.iter().map(|header| header.name.clone()).collect();
    volumes.inventory(order).arrival(task_id, &names)
}
