//! Where containers keep their files, for whoever looks after the disk.

use std::path::PathBuf;

use crate::container::logs::log_config::rotation;
use crate::container::{Container, ContainerId, Record};
use crate::engine::Engine;
use crate::mounts::is_anonymous;
use crate::needs::Need;

/// What a container has on the disk.
#[derive(Debug, Clone)]
pub struct ContainerStorage {
    /// The container's ID.
    pub id: ContainerId,
    /// Its name.
    pub name: String,
    /// The name of its service, if it runs a task.
    pub service: Option<String>,
    /// The ID of its image.
    pub image_id: String,
    /// Whether it runs.
    pub is_running: bool,
    /// Whether the node's agent has recorded the end of its task.
    pub is_history: bool,
    /// The directory with its record and all files of its log.
    pub directory: PathBuf,
    /// The newest file of its log.
    pub log: PathBuf,
    /// Whether that log is never rotated.
    pub is_log_unbounded: bool,
    /// The directory with what it has written outside its mounts.
    pub changes: PathBuf,
    /// The names of all its volumes.
    pub volumes: Vec<String>,
    /// The names of those that are removed with it.
    pub anonymous_volumes: Vec<String>,
}

impl Engine {
    /// All containers, the oldest first. This reads no file.
    pub fn container_storage(&self) -> Vec<ContainerStorage> {
        let mut containers = self.inner.containers.all();
        containers.sort_by_key(|container| container.created);
        containers.iter().map(|container| self.storage_of(container, &container.record())).collect()
    }

    fn storage_of(&self, container: &Container, record: &Record) -> ContainerStorage {
        let name = record.name.trim_start_matches('/').to_owned();
        let rotation = rotation(record.host.log_config.as_ref()).ok().flatten();
        let anonymous = record.mounts.iter().filter(|point| is_anonymous(record, point));
        ContainerStorage {
            id: container.id.clone(),
            is_history: self.inner.needs.contains(&Need::History(name.clone())),
            name,
            service: record.service_name().cloned(),
            image_id: record.image_id.clone(),
            is_running: record.is_running(),
            directory: container.directory.clone(),
            log: container.log_path(),
            is_log_unbounded: rotation.is_some_and(|rotation| rotation.size_bytes_max == 0),
            changes: container.overlay.upper(),
            volumes: record.mounts.iter().filter_map(|point| point.name.clone()).collect(),
            anonymous_volumes: anonymous.filter_map(|point| point.name.clone()).collect(),
        }
    }
}
