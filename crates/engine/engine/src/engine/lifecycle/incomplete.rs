//! Cleans up after a killed daemon: containers without a record, and leftovers of interrupted starts.

use std::fs;

use swarm_base::error::{Result, io as io_error};
use swarm_files::overlay::{Overlay, is_mount_point};

use crate::container::{Container, ContainerId};
use crate::engine::Engine;

impl Engine {
    /// Removes a container whose creation was interrupted. No client has received its ID.
    pub(super) fn remove_incomplete(&self, id: &ContainerId) -> Result<()> {
        let config = &self.inner.machine.config;
        Overlay::new(config.overlay_dir(id.as_str())).remove()?;
        for volume in self.volumes().local().made_for(id.as_str()) {
            self.volumes().local().remove(&volume, true, &|name| self.volumes().users(name))?;
        }
        // Remove the directory last, since it is what the next attempt finds.
        let directory = config.container_dir(id.as_str());
        fs::remove_dir_all(&directory).map_err(io_error(directory.display()))
    }

    /// Whether a container that does not run has leftovers of a start.
    pub(super) fn has_leftovers(&self, container: &Container) -> bool {
        container.bundle.exists()
            || self.inner.mounts.memory_directory(&container.id).exists()
            || self.inner.machine.config.netns_path(container.id.as_str()).exists()
            || is_mount_point(&container.overlay.merged()).unwrap_or(false)
    }
}
