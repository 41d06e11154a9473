//! The node's part in standby copies. The slot's node keeps a snapshot up to date (`still`), and the other node receives
//! that into the side which the leader has not recorded (`fetch`). Both keep their copies in volumes, across restarts.

mod fetch;
mod patience;
mod still;

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use swarm_files::durable::ScratchDirectory;
use swarm_files::space::Space;
use swarm_slot_copies::node::{Conflict, Side, Sides, Volume};
use swarm_volume_copy::{Replica, VolumeHeader};
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::LocalVolumes;
use super::disk::{to_stored, to_volume};
use super::error::VolumeError;
use super::room::watch_reserve;

/// What this node remembers of each slot's standby.
#[derive(Default)]
pub(super) struct Standbys(parking_lot::Mutex<HashMap<String, Arc<Mutex<Memory>>>>);

/// Without it, the next pass compares all files.
#[derive(Default)]
pub(super) struct Memory {
    /// Has the versions of the files in each volume, from the last pass.
    work: Option<ScratchDirectory>,
    /// The snapshot, while it is complete.
    still: Option<still::Still>,
    patience: patience::Patience,
}

/// Keeps everybody else from the slot's standby volumes. A thread that writes to them holds it.
pub(super) type Turn = OwnedMutexGuard<Memory>;

impl Standbys {
    pub(super) async fn turn(&self, slot: &str) -> Turn {
        let memory = self.0.lock().entry(slot.to_owned()).or_default().clone();
        memory.lock_owned().await
    }
}

impl LocalVolumes {
    /// The directories of a slot's complete standby on this node, by the names under which the slot mounts them.
    pub(super) fn standby_directories(&self, slot: &str) -> BTreeMap<String, PathBuf> {
        let volumes = self.standby_volumes(slot);
        let sides = Sides::new(slot, &volumes);
        let complete = sides.best("").into_iter().flat_map(|side| sides.volumes(side));
        complete
            .filter_map(|(name, it)| Some((name.to_owned(), self.named(&it.name)?.data)))
            .collect()
    }

    fn standby_volumes(&self, slot: &str) -> Vec<Volume> {
        let states = self.store().select(|_, marks| marks.iter().any(|mark| mark.slot == slot));
        states.into_iter().map(to_volume).filter(|volume| volume.side().is_some()).collect()
    }

    /// Gives a side exactly these volumes, marks them as incomplete, and returns a replica on each. This blocks.
    fn open_side(
        &self,
        memory: &mut Memory,
        slot: &str,
        side: Side,
        headers: &[VolumeHeader],
    ) -> Result<BTreeMap<String, Replica>, VolumeError> {
        self.remove_from_side(slot, side, |name| headers.iter().all(|it| it.name != name))?;
        let work = match &memory.work {
            Some(work) => work,
            None => memory.work.insert(self.store().scratch_directory()?),
        };
        let mut replicas = BTreeMap::new();
        for header in headers {
            let wanted = side.volume(slot, &header.name);
            let data = self.open_volume(&wanted, header)?;
            replicas.insert(
                header.name.clone(),
                Replica::in_place(work.path().join(&wanted.name), data)?,
            );
        }
        Ok(replicas)
    }

    /// Creates or marks one of them, and returns its directory.
    fn open_volume(&self, wanted: &Volume, header: &VolumeHeader) -> Result<PathBuf, VolumeError> {
        let name = &wanted.name;
        let marks = wanted.marks.iter().cloned().map(to_stored).collect();
        match self.named(name) {
            // Anybody can create a volume with this name, and have it lead anywhere. Nobody can give it a mark.
            Some(found) if to_volume(found.clone()).side().is_none() => {
                return Err(Conflict::NameTaken(name.clone()).into());
            }
            Some(found) => {
                self.check_released(|other| other == name)?;
                if found.marks != marks {
                    self.store().set_marks(name, marks)?;
                }
            }
            None => {
                let scratch = self.store().scratch_directory()?;
                let data = scratch.path().join("data");
                fs::create_dir(&data)?;
                self.store().insert(name, header.labels.clone(), marks, &data)?;
            }
        }
        Ok(self.named(name).ok_or_else(|| VolumeError::Removed(name.clone()))?.data)
    }

    /// Removes those volumes of a side whose mounted names are chosen. This blocks.
    fn remove_from_side(
        &self,
        slot: &str,
        side: Side,
        is_chosen: impl Fn(&str) -> bool,
    ) -> Result<(), VolumeError> {
        let volumes = self.standby_volumes(slot);
        let sides = Sides::new(slot, &volumes);
        let mut chosen = sides.volumes(side).filter(|(name, _)| is_chosen(name));
        chosen.try_for_each(|(_, volume)| self.remove_unneeded(&volume.name))
    }

    /// Runs a pass that writes to a side. If it leaves the disk only its reserve, the side gives its room back.
    async fn within_reserve<T>(
        &self,
        slot: &str,
        side: Side,
        pass: impl Future<Output = Result<T, VolumeError>>,
    ) -> Result<T, VolumeError> {
        let directory = self.engine.config().data_root.clone();
        let cause = tokio::select! {
            biased;
            Err(cause) = watch_reserve(directory.clone()) => cause,
            outcome = pass => return outcome,
        };
        if !matches!(cause, VolumeError::ReserveReached { .. } | VolumeError::InodesScarce) {
            return Err(cause);
        }
        let free_mb = Space::at(&directory)?.free_bytes / 1_000_000;
        let mut turn = self.standbys.turn(slot).await;
        turn.still = None;
        let volumes = self.clone();
        let slot = slot.to_owned();
        tokio::task::spawn_blocking(move || {
            let _turn = turn;
            volumes.remove_from_side(&slot, side, |_| true)
        })
        .await??;
        Err(VolumeError::NoRoomForStandby { free_mb })
    }
}
