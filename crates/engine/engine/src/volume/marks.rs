//! What the agent needs to tie volumes to the slots of services: marks, new names, and volumes from other nodes.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use swarm_base::error::{Error, Result, io};
use swarm_base::file::sync_parent;
use swarm_blocking::aside;
use swarm_files::durable::{self, ScratchDirectory};

use super::name;
use super::store::{Record, StoredVolume, VolumeStore, no_such_volume};

/// Says that a volume belongs to a copy of a slot's data.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotMark {
    /// The service's name and the slot's number.
    pub slot: String,
    /// Identifies the copy.
    pub copy_id: String,
    /// The name under which the slot mounts the volume.
    pub name: String,
    /// How many volumes the copy had when it came from another node; 0 if it did not.
    pub received_count: usize,
    /// Is the same for all copies of a slot.
    #[serde(default)]
    pub lineage: String,
    /// Is greater for later copies.
    #[serde(default)]
    pub generation: u64,
    /// The epoch of the last handover in which the slot was another slot's companion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub companion_epoch: Option<u64>,
}

/// A volume as the agent sees it.
#[derive(Debug, Clone, Default)]
pub struct VolumeState {
    /// Its present name.
    pub name: String,
    /// One for each slot that has used it.
    pub marks: Vec<SlotMark>,
    /// Its labels.
    pub labels: HashMap<String, String>,
    /// The IDs of the containers that have it mounted now.
    pub mounted_by: Vec<String>,
    /// Whether it is a mount of something else, such as a share of NFS.
    pub has_options: bool,
    /// The directory that containers see.
    pub data: PathBuf,
}

impl VolumeStore {
    /// The volumes that `is_wanted` selects by their names and marks.
    pub fn select(&self, is_wanted: impl Fn(&str, &[SlotMark]) -> bool) -> Vec<VolumeState> {
        let volumes = self.volumes();
        let matching =
            volumes.iter().filter(|(name, volume)| is_wanted(name, &volume.record.marks));
        let states = matching.map(|(name, volume)| VolumeState {
            name: name.clone(),
            marks: volume.record.marks.clone(),
            labels: volume.record.labels.clone(),
            mounted_by: volume.mounted_by.iter().cloned().collect(),
            has_options: !volume.record.options.is_empty(),
            data: self.data(name),
        });
        states.collect()
    }

    /// Whether a volume may be the current copy of a slot's data. Only the leader knows whether it is.
    pub(super) fn is_marked(&self, name: &str) -> bool {
        self.volumes().get(name).is_some_and(|volume| !volume.record.marks.is_empty())
    }

    /// Gives a volume a mark, in place of an earlier one of the same slot. Waits for the disk.
    pub fn mark(&self, name: &str, mark: SlotMark) -> Result<()> {
        self.change_marks(name, |marks| {
            marks.retain(|earlier| earlier.slot != mark.slot);
            marks.push(mark);
        })
    }

    /// Gives a volume these marks, in place of all earlier ones. Waits for the disk.
    pub fn set_marks(&self, name: &str, marks: Vec<SlotMark>) -> Result<()> {
        self.change_marks(name, |earlier| *earlier = marks)
    }

    fn change_marks(&self, name: &str, change: impl FnOnce(&mut Vec<SlotMark>)) -> Result<()> {
        let _changing = self.lock_for_change();
        let mut record =
            self.volumes().get(name).ok_or_else(|| no_such_volume(name))?.record.clone();
        change(&mut record.marks);
        let json = serde_json::to_vec(&record)
            .map_err(|error| Error::system("encode volume").with_source(error))?;
        let path = self.directory(name).join("volume.json");
        aside(|| durable::write(&self.scratch(), &path, &json))
            .map_err(io(format!("mark volume {name}")))?;
        self.volumes().get_mut(name).ok_or_else(|| no_such_volume(name))?.record = record;
        Ok(())
    }

    /// Gives a volume that no container has mounted a name that is free. Waits for the disk.
    pub fn rename(&self, from: &str, to: &str) -> Result<()> {
        name::validate(to)?;
        let changing = self.lock_for_change();
        let mut volumes = self.volumes();
        if !volumes.get(from).ok_or_else(|| no_such_volume(from))?.mounted_by.is_empty() {
            return Err(Error::conflict(format!("rename {from}: volume is in use")));
        }
        let failed = |error| io(format!("rename volume {from} to {to}"))(error);
        let target = self.directory(to);
        swarm_files::rename::to_free_name(&self.directory(from), &target).map_err(failed)?;
        if let Some(volume) = volumes.remove(from) {
            volumes.insert(to.to_owned(), volume);
        }
        drop((volumes, changing));
        self.publish("destroy", from, &[]);
        self.publish("create", to, &[]);
        aside(|| sync_parent(&target)).map_err(failed)
    }

    /// A directory for [`insert`](Self::insert). The next daemon removes it if this one does not.
    pub fn scratch_directory(&self) -> Result<ScratchDirectory> {
        ScratchDirectory::new(&self.scratch()).map_err(io("create a directory for a volume"))
    }

    /// Makes a new volume of the directory `data`, which is on the store's file system. Waits until all of it is on the
    /// disk.
    pub fn insert(
        &self,
        name: &str,
        labels: HashMap<String, String>,
        marks: Vec<SlotMark>,
        data: &Path,
    ) -> Result<()> {
        name::validate(name)?;
        let record = Record { marks, ..Record::new(HashMap::new(), labels, None) };
        self.store(name, &record, |directory| {
            fs::rename(data, directory.join("_data")).map_err(io(format!("create {name}")))
        })?;
        self.volumes().insert(name.to_owned(), StoredVolume::new(record));
        self.publish("create", name, &[]);
        Ok(())
    }
}
