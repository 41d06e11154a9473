//! The managed plugins on disk and in memory.
//!
//! `plugins/<id>/` in the data root holds `plugin.json`, the plugin's log, `propagated-mount`, and the content that the
//! record names: `<content>/rootfs` and `<content>/blobs`. An upgrade adds new content and then replaces the record.

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use swarm_base::error::{Error, Result, io};
use swarm_blocking::aside;
use swarm_docker_values::digest::is_lower_hex;
use swarm_files::tree_removal::remove_tree;
use swarm_files::{durable, record_file};
use swarm_image::{Digest, Reference};
use tokio::sync::watch;

use super::config::{Config, Kind};
use super::discovery::Found;
use super::settings::Settings;
use super::supervisor::Supervisor;
use crate::config::EngineConfig;
use crate::container_id::ContainerId;

pub(crate) const VERSION: u32 = 1;
const FILE: &str = "plugin.json";
/// What the name of a directory with content starts with.
pub(crate) const CONTENT: &str = "content-";

/// The plugins of one engine.
pub struct Plugins {
    pub(super) root: PathBuf,
    exec_root: PathBuf,
    pub(super) plugin_dir: PathBuf,
    /// By name.
    managed: Mutex<BTreeMap<String, Arc<Managed>>>,
    /// What the other plugins said they provide, by name.
    pub(super) activations: Mutex<HashMap<String, Activation>>,
    pub(crate) changes: watch::Sender<()>,
}

/// A managed plugin.
pub(crate) struct Managed {
    pub(crate) id: ContainerId,
    pub(crate) name: String,
    pub(crate) directory: PathBuf,
    /// Its bundle and its socket.
    pub(crate) exec_directory: PathBuf,
    record: Mutex<Record>,
    /// Held by everything that changes the plugin.
    pub(crate) operation: tokio::sync::Mutex<Option<Supervisor>>,
    /// Whether it listens on its socket.
    pub(crate) is_ready: watch::Sender<bool>,
}

/// A plugin's `plugin.json`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) version: u32,
    pub name: String,
    /// Where it came from.
    pub(crate) reference: String,
    pub(crate) is_enabled: bool,
    /// The `--timeout` of `docker plugin enable`; 0 is the default.
    pub(crate) timeout_seconds: u64,
    pub config: Config,
    pub(crate) settings: Settings,
    pub(crate) content: Content,
}

/// One version of a plugin's files.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Content {
    #[serde(rename = "folder")]
    pub(crate) directory: String,
    /// The blobs, which a push sends.
    pub(crate) config: Digest,
    pub(crate) layer: Digest,
    /// The layers on top of that one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) upper_layers: Vec<Digest>,
}

impl Plugins {
    /// Reads the plugins. A damaged one is left alone.
    pub(crate) fn open(config: &EngineConfig) -> Result<Self> {
        let plugins = Self {
            root: config.data_root.join("plugins"),
            exec_root: config.exec_root.join("plugins"),
            plugin_dir: config.plugin_dir.clone(),
            managed: Mutex::default(),
            activations: Mutex::default(),
            changes: watch::Sender::new(()),
        };
        let Ok(entries) = fs::read_dir(&plugins.root) else { return Ok(plugins) };
        durable::fresh_scratch(&plugins.scratch()).map_err(io(plugins.root.display()))?;
        for directory in entries.flatten().map(|entry| entry.path()) {
            let Some(id) = ContainerId::of_directory(&directory) else { continue };
            match record_file::read::<Record>(&directory.join(FILE), VERSION) {
                Ok(record) => {
                    let plugin = plugins.plugin(id, record);
                    plugin.remove_other_content();
                    plugins.managed.lock().insert(plugin.name.clone(), plugin);
                }
                Err(error) => tracing::error!(%error, "ignoring a damaged plugin"),
            }
        }
        Ok(plugins)
    }

    pub(crate) fn scratch(&self) -> PathBuf {
        self.root.join(".tmp")
    }

    pub(crate) fn all(&self) -> Vec<Arc<Managed>> {
        self.managed.lock().values().cloned().collect()
    }

    /// The plugin with this name or ID, or with the only ID that starts like this.
    pub(crate) fn resolve(&self, reference: &str) -> Result<Arc<Managed>> {
        let managed = self.managed.lock();
        let name = Reference::parse(reference).map(|name| name.or_latest().familiar());
        if let Some(plugin) = name.ok().and_then(|name| managed.get(&name)) {
            return Ok(plugin.clone());
        }
        let is_id = !reference.is_empty() && is_lower_hex(reference);
        let mut by_id = managed.values().filter(|p| is_id && p.id.as_str().starts_with(reference));
        match (by_id.next(), by_id.next()) {
            (Some(plugin), None) => Ok(plugin.clone()),
            (None, _) => Err(not_found(reference)),
            _ => Err(Error::invalid(format!("multiple plugins found for {reference:?}"))),
        }
    }

    pub(crate) fn check_free(&self, name: &str) -> Result<()> {
        if self.managed.lock().contains_key(name) { Err(taken(name)) } else { Ok(()) }
    }

    /// Adds a plugin whose content is in `scratch`, which becomes its directory.
    pub(crate) fn add(&self, scratch: &Path, record: Record) -> Result<Arc<Managed>> {
        record.save(scratch)?;
        let plugin = self.plugin(ContainerId::random(), record);
        let failed = || io("store plugin");
        // The slow part of making it durable happens outside the lock.
        let directory = fs::File::open(scratch).map_err(failed())?;
        nix::unistd::syncfs(directory).map_err(|error| failed()(error.into()))?;
        let mut managed = self.managed.lock();
        if managed.contains_key(&plugin.name) {
            return Err(taken(&plugin.name));
        }
        fs::rename(scratch, &plugin.directory).map_err(failed())?;
        managed.insert(plugin.name.clone(), plugin.clone());
        drop(managed);
        swarm_base::file::sync_parent(&plugin.directory).map_err(failed())?;
        Ok(plugin)
    }

    /// Removes a plugin that neither runs nor has mounts.
    pub(crate) fn remove(&self, plugin: &Managed) -> Result<()> {
        durable::remove_directory(&self.scratch(), &plugin.directory)
            .map_err(io("remove plugin"))?;
        self.managed.lock().remove(&plugin.name);
        let _ = remove_tree(&plugin.exec_directory);
        Ok(())
    }

    fn plugin(&self, id: ContainerId, record: Record) -> Arc<Managed> {
        Arc::new(Managed {
            name: record.name.clone(),
            directory: self.root.join(id.as_str()),
            exec_directory: self.exec_root.join(id.short()),
            id,
            record: Mutex::new(record),
            operation: tokio::sync::Mutex::default(),
            is_ready: watch::Sender::new(false),
        })
    }
}

impl Managed {
    pub(crate) fn record(&self) -> Record {
        self.record.lock().clone()
    }

    pub(crate) fn read<T>(&self, read: impl FnOnce(&Record) -> T) -> T {
        read(&self.record.lock())
    }

    /// Changes the record on disk, then in memory. The caller holds the operation lock.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Record)) -> Result<()> {
        let mut record = self.record();
        change(&mut record);
        aside(|| record.save(&self.directory))?;
        *self.record.lock() = record;
        Ok(())
    }

    pub(crate) fn content(&self) -> PathBuf {
        self.read(|record| self.directory.join(&record.content.directory))
    }

    /// Removes the content before an upgrade, or that of an upgrade that was interrupted.
    pub(crate) fn remove_other_content(&self) {
        let own = self.content();
        for entry in fs::read_dir(&self.directory).into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().starts_with(CONTENT) && entry.path() != own {
                let _ = remove_tree(entry.path());
            }
        }
    }
}

impl Record {
    fn save(&self, directory: &Path) -> Result<()> {
        let path = directory.join(FILE);
        let text = serde_json::to_vec(self).map_err(std::io::Error::from);
        text.and_then(|text| record_file::replace(&path, &text, true)).map_err(io(path.display()))
    }
}

/// Whether there is a plugin of this name. It reads the disk, so it works without an engine.
pub(crate) fn is_installed(config: &EngineConfig, name: &str) -> bool {
    let full_name = Reference::parse(name).map(|name| name.or_latest().familiar()).ok();
    let directories =
        fs::read_dir(config.data_root.join("plugins")).into_iter().flatten().flatten();
    let mut records =
        directories.flat_map(|f| record_file::read::<Record>(&f.path().join(FILE), VERSION));
    records.any(|record| Some(record.name) == full_name)
        || matches!(super::discovery::find(&config.plugin_dir, name), Ok(Some(_)))
}

pub(crate) fn not_found(name: &str) -> Error {
    Error::not_found(format!("plugin {name:?} not found"))
}

fn taken(name: &str) -> Error {
    Error::conflict(format!("plugin {name} already exists"))
}

/// What a plugin provides. It holds until the plugin's file changes.
pub(super) struct Activation {
    pub(super) file: Found,
    pub(super) kinds: Vec<Kind>,
}
