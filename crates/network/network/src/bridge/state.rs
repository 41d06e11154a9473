//! The bridge's state on disk: one small JSON file, replaced as a whole.
//!
//! It describes the state of the kernel, which a power cut erases. So the file is renamed into place but not synced.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use ipnet::Ipv4Net;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use swarm_base::file::{self, Durability};

use crate::{Error, Result};

use super::Attachment;

/// The version of the format. Files with another version are ignored.
const VERSION: u32 = 1;

/// The file's content. `E` is an [`Attachment`], or the JSON text of one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record<E = Attachment> {
    version: u32,
    pub(crate) subnet: Ipv4Net,
    /// Unused, but version 1 of the format requires it.
    cursor: Ipv4Addr,
    pub(crate) endpoints: BTreeMap<String, E>,
}

impl<E> Record<E> {
    pub(crate) fn new(subnet: Ipv4Net, endpoints: Vec<(String, E)>) -> Self {
        let cursor = subnet.addr();
        Self { version: VERSION, subnet, cursor, endpoints: endpoints.into_iter().collect() }
    }
}

#[derive(Debug)]
pub(crate) struct StateFile {
    path: PathBuf,
    /// Locked before the record is taken, so that the later of two saves writes the later record.
    saving: Mutex<()>,
}

impl StateFile {
    pub(crate) fn new(directory: &Path, bridge: &str) -> Self {
        Self { path: directory.join(format!("bridge-{bridge}.json")), saving: Mutex::new(()) }
    }

    /// The bridges that have a file in this directory.
    pub(crate) fn names(directory: &Path) -> Vec<String> {
        let files = fs::read_dir(directory).into_iter().flatten().flatten();
        let name = |file: &str| Some(file.strip_circumfix("bridge-", ".json")?.to_owned());
        files.filter_map(|file| name(file.file_name().to_str()?)).collect()
    }

    /// Reads the record; returns none if there is no file, or if it is damaged or of another version.
    pub(crate) fn load(&self) -> Result<Option<Record>> {
        let text = match fs::read(&self.path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(self.failed("read")(error)),
        };
        match serde_json::from_slice::<Record>(&text) {
            Ok(record) if record.version == VERSION => Ok(Some(record)),
            Ok(record) => {
                tracing::warn!(path = %self.path.display(), record.version, "ignoring a state file of another version");
                Ok(None)
            }
            Err(error) => {
                tracing::warn!(path = %self.path.display(), %error, "ignoring a damaged state file");
                Ok(None)
            }
        }
    }

    /// Replaces the file with the record.
    pub(crate) fn save<E: Serialize>(&self, record: impl FnOnce() -> Record<E>) -> Result<()> {
        let _saving = self.saving.lock();
        let write = || {
            let text = serde_json::to_vec(&record())?;
            if let Some(directory) = self.path.parent() {
                fs::create_dir_all(directory)?;
            }
            file::replace(&self.path, &text, 0o600, Durability::ProcessCrash)
        };
        write().map_err(self.failed("write"))
    }

    pub(crate) fn delete(&self) -> Result<()> {
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(self.failed("remove")(error))
            }
            _ => Ok(()),
        }
    }

    fn failed(&self, operation: &'static str) -> impl FnOnce(io::Error) -> Error {
        let path = self.path.clone();
        move |source| Error::State { operation, path, source }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_files_and_other_versions_are_ignored() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = StateFile::new(directory.path(), "swarm0");
        assert_eq!(file.load().expect("readable"), None);
        let record = Record::new("172.17.0.1/16".parse().expect("a subnet"), Vec::new());
        file.save(|| record.clone()).expect("writable");
        assert_eq!(file.load().expect("readable"), Some(record.clone()));
        for (version, text) in [(2, None), (1, Some("{\"version\":1,"))] {
            file.save(|| Record { version, ..record.clone() }).expect("writable");
            if let Some(text) = text {
                fs::write(&file.path, text).expect("writable");
            }
            assert_eq!(file.load().expect("readable"), None, "{text:?}");
        }
    }
}
