//! The records of the volumes that may be mounted on this node, one file per volume.
//!
//! A file has a version byte, a byte that says whether the volume is leaving, and the encoded assignment. That has the
//! IDs of secrets, not their data.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use prost::Message as _;
use swarm_base::file::{self, Durability};
use swarm_proto::v1::VolumeAssignment;
use tracing::warn;

use super::Record;
use crate::error::Error;

const FORMAT_VERSION: u8 = 1;

/// The directory of the records. The first record creates it.
#[derive(Debug, Clone)]
pub(super) struct Records(pub(super) PathBuf);

impl Records {
    /// All readable records. Other files stay where they are.
    pub(super) fn load(&self) -> Vec<Record> {
        let read = |entry: fs::DirEntry| {
            let record = fs::read(entry.path()).ok().and_then(|bytes| decode(&bytes));
            let record = record.filter(|record| entry.file_name() == *record.assignment.id);
            if record.is_none() {
                warn!(path = %entry.path().display(), "ignoring an unreadable record of a cluster volume");
            }
            record
        };
        fs::read_dir(&self.0).into_iter().flatten().flatten().filter_map(read).collect()
    }

    /// Saves a record durably: a plugin may keep state for a volume, such as a login, beyond a restart of the machine.
    pub(super) fn save(&self, record: &Record) -> Result<(), Error> {
        create_directory(&self.0)?;
        let path = self.0.join(&record.assignment.id);
        let head = vec![FORMAT_VERSION, record.is_leaving.into()];
        let bytes = [head, record.assignment.encode_to_vec()].concat();
        let saved = file::replace(&path, &bytes, 0o600, Durability::Synced);
        saved.map_err(|error| Error::of_file(&path, &error))
    }

    pub(super) fn remove(&self, id: &str) -> Result<(), Error> {
        let path = self.0.join(id);
        file::remove(&path).map_err(|error| Error::of_file(&path, &error))
    }
}

/// Creates a directory that is closed to other users.
pub(super) fn create_directory(path: &Path) -> Result<(), Error> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(path);
    created.map_err(|error| Error::of_file(path, &error))
}

fn decode(bytes: &[u8]) -> Option<Record> {
    let [FORMAT_VERSION, is_leaving @ (0 | 1), body @ ..] = bytes else { return None };
    Some(Record { assignment: VolumeAssignment::decode(body).ok()?, is_leaving: *is_leaving == 1 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_read_again_and_unknown_ones_stay() {
        let directory = tempfile::tempdir().expect("a directory");
        let records = Records(directory.path().join("records"));
        assert_eq!(records.load(), []);
        let assignment = VolumeAssignment { id: "v".into(), serial: 7, ..Default::default() };
        let record = Record { assignment, is_leaving: true };
        records.save(&record).expect("saved");
        fs::write(records.0.join("newer"), [2, 0]).expect("written");
        assert_eq!(records.load(), [record]);
        records.remove("v").expect("removed");
        assert_eq!(records.load(), []);
        assert!(records.0.join("newer").exists());
    }
}
