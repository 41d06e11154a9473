//! What the engine stores about the volumes of plugins.
//!
//! `plugin-volumes/<digest of the name>` in the data root is a volume's record; its name may contain any character.
//! `plugin-mounts/<container>` in the exec root lists what a plugin was asked to mount, so that the next daemon can ask
//! it to unmount. Both directories exist only once they are needed.

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use swarm_base::error::{Result, io};
use swarm_base::file::{self, Durability};
use swarm_blocking::aside;
use swarm_files::record_file;
use swarm_image::Digest;
use tokio::sync::OwnedMutexGuard;

use crate::config::EngineConfig;

const VERSION: u32 = 1;

/// The known volumes of all plugins.
pub struct PluginVolumes {
    root: PathBuf,
    mounts_root: PathBuf,
    records: Mutex<BTreeMap<String, Record>>,
    /// By container.
    mounts: Mutex<HashMap<String, Mounts>>,
    turns: Mutex<HashMap<String, Weak<tokio::sync::Mutex<()>>>>,
}

/// A volume of a plugin.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Record {
    /// The volume's name.
    pub name: String,
    /// The plugin's name.
    pub driver: String,
    /// Whether the plugin has the volume on all nodes.
    pub is_global: bool,
    /// The options that it was created with.
    pub options: HashMap<String, String>,
    /// Its labels, which the plugin never sees.
    pub labels: HashMap<String, String>,
}

/// The volumes of one container by name. A directory is unknown until the plugin has answered.
pub(super) type Mounts = BTreeMap<String, Mounted>;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Mounted {
    pub(super) driver: String,
    #[serde(rename = "folder")]
    pub(super) directory: Option<PathBuf>,
}

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    version: u32,
    content: T,
}

impl PluginVolumes {
    /// Loads the records from the data root.
    pub fn open(config: &EngineConfig) -> Self {
        let root = config.data_root.join("plugin-volumes");
        let mounts_root = config.exec_root.join("plugin-mounts");
        let records = read_all::<Record>(&root).map(|(_, record)| (record.name.clone(), record));
        Self {
            records: Mutex::new(records.collect()),
            mounts: Mutex::new(read_all(&mounts_root).collect()),
            turns: Mutex::default(),
            root,
            mounts_root,
        }
    }

    /// The record of a volume, if the engine knows it.
    pub fn get(&self, name: &str) -> Option<Record> {
        self.records.lock().get(name).cloned()
    }

    pub(super) fn all(&self) -> Vec<Record> {
        self.records.lock().values().cloned().collect()
    }

    pub(crate) fn has_driver(&self, driver: &str) -> bool {
        self.records.lock().values().any(|record| record.driver == driver)
    }

    /// Stores the record of a volume.
    pub fn insert(&self, record: Record) -> Result<()> {
        aside(|| write(&self.path(&record.name), &record, Durability::Synced))?;
        self.records.lock().insert(record.name.clone(), record);
        Ok(())
    }

    pub(super) fn remove(&self, name: &str) -> Result<()> {
        file::remove(&self.path(name)).map_err(io(format!("remove {name}")))?;
        self.records.lock().remove(name);
        Ok(())
    }

    /// Waits until no other call about this volume is under way.
    pub(super) async fn turn(&self, name: &str) -> OwnedMutexGuard<()> {
        let turn = {
            let mut turns = self.turns.lock();
            turns.retain(|_, turn| turn.strong_count() > 0);
            let turn = turns.get(name).and_then(Weak::upgrade).unwrap_or_default();
            turns.insert(name.to_owned(), Arc::downgrade(&turn));
            turn
        };
        turn.lock_owned().await
    }

    pub(super) fn mounts(&self, container: &str) -> Mounts {
        self.mounts.lock().get(container).cloned().unwrap_or_default()
    }

    /// Whether a plugin has mounted something for this container.
    pub(crate) fn has_mounts(&self, container: &str) -> bool {
        self.mounts.lock().contains_key(container)
    }

    /// Where a container's volume is mounted, if it belongs to a plugin.
    pub(crate) fn directory(&self, name: &str, container: &str) -> Option<PathBuf> {
        self.mounts.lock().get(container)?.get(name)?.directory.clone()
    }

    /// Notes a mount, or its end. The caller holds the container's operation lock.
    pub(super) fn note(&self, container: &str, name: &str, mount: Option<Mounted>) -> Result<()> {
        let mut mounts = self.mounts(container);
        match mount {
            Some(mount) => mounts.insert(name.to_owned(), mount),
            None => mounts.remove(name),
        };
        let path = self.mounts_root.join(container);
        if mounts.is_empty() {
            self.mounts.lock().remove(container);
            return file::remove(&path).map_err(io(path.display()));
        }
        let written = write(&path, &mounts, Durability::ProcessCrash);
        self.mounts.lock().insert(container.to_owned(), mounts);
        written
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.join(Digest::of(name.as_bytes()).hex())
    }
}

/// The files of a directory with their names. A damaged one is left alone.
fn read_all<T: DeserializeOwned>(directory: &Path) -> impl Iterator<Item = (String, T)> + use<T> {
    fs::read_dir(directory).into_iter().flatten().flatten().filter_map(|entry| {
        let name = entry.file_name().into_string().ok().filter(|name| !name.contains('.'))?;
        let read = record_file::read::<Versioned<T>>(&entry.path(), VERSION);
        let read = read.inspect_err(|error| tracing::warn!(%error, "ignoring a damaged record"));
        Some((name, read.ok()?.content))
    })
}

fn write(path: &Path, content: &impl Serialize, durability: Durability) -> Result<()> {
    let write = || {
        let directory = path.parent().unwrap_or(path);
        fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        let text = serde_json::to_vec(&Versioned { version: VERSION, content })?;
        file::replace(path, &text, 0o600, durability)
    };
    write().map_err(io(path.display()))
}
