//! [`Volumes`]: the state that the operations on volumes of any driver share.

use std::cell::LazyCell;
use std::collections::HashMap;
use std::sync::Arc;

use bollard_stubs::models::{Volume, VolumePruneResponse};
use swarm_base::error::Result;
use swarm_docker_values::filter::Filters;
use swarm_events::EventBus;

use super::plugin::PluginVolumes;
use super::store::VolumeStore;
use crate::config::EngineConfig;
use crate::needs::{Need, Needs};
use crate::plugin::Plugins;

/// The volumes of this node: local ones, and those of plugins.
pub struct Volumes {
    pub(super) local: VolumeStore,
    pub(crate) of_plugins: PluginVolumes,
    pub(super) plugins: Arc<Plugins>,
    pub(super) users: Arc<dyn MountedBy>,
    needs: Needs,
}

/// All that volumes need to know about containers.
pub(crate) trait MountedBy: Send + Sync {
    /// The IDs of the containers that mount a volume, even if they do not run.
    fn of(&self, volume: &str) -> Vec<String>;

    /// Like [`of`](Self::of), but for all volumes at once.
    fn of_all(&self) -> HashMap<String, Vec<String>>;
}

impl Volumes {
    /// Loads the local volumes, and the records of those that plugins have.
    pub(crate) fn open(
        config: &EngineConfig,
        events: &EventBus,
        plugins: Arc<Plugins>,
        users: Arc<dyn MountedBy>,
        needs: Needs,
    ) -> Result<Self> {
        let local = VolumeStore::open(&config.data_root.join("volumes"))?.with_events(events);
        Ok(Self { local, of_plugins: PluginVolumes::open(config), plugins, users, needs })
    }

    /// The volumes of the driver `local`.
    pub fn local(&self) -> &VolumeStore {
        &self.local
    }

    /// The IDs of the containers that mount a volume, even if they do not run.
    pub fn users(&self, volume: &str) -> Vec<String> {
        self.users.of(volume)
    }

    /// The users of each volume. They are looked up once for all volumes, and only when first needed.
    pub fn users_of_each(&self) -> impl Fn(&str) -> Vec<String> {
        let users = LazyCell::new(|| self.users.of_all());
        move |name| users.get(name).cloned().unwrap_or_default()
    }

    /// The local volumes with their sizes. Blocks while it measures them.
    pub fn disk_usage(&self) -> Vec<Volume> {
        self.local.disk_usage(&self.users_of_each())
    }

    /// Removes the local volumes that pass the filters, that no container mounts and that no live task needs.
    pub fn prune(&self, filters: &Filters) -> Result<VolumePruneResponse> {
        self.local.prune(filters, &self.users_of_each(), &|name| self.users_and_tasks(name))
    }

    fn users_and_tasks(&self, volume: &str) -> Vec<String> {
        let mut users = self.users(volume);
        if self.needs.contains(&Need::Volume(volume.to_owned())) {
            users.push("a task".to_owned());
        }
        users
    }
}
