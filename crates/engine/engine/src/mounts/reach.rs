//! Waits until the sources of a container's mounts answer, before any code blocks on them.

use std::path::Path;

use bollard_stubs::models::{HostConfig, MountType};
use swarm_base::error::Result;
use swarm_blocking::user_path;

use super::{BIND, Mounts};
use crate::container::Record;

/// Waits for the sources of the binds that a new container asks for.
pub(crate) async fn reach_binds(host: &HostConfig) -> Result<()> {
    let binds = host.binds.iter().flatten().filter_map(|bind| bind.split(':').next());
    let mounts = host.mounts.iter().flatten().filter(|mount| mount.typ == Some(MountType::BIND));
    let sources = binds.chain(mounts.filter_map(|mount| mount.source.as_deref()));
    let paths: Vec<_> = sources.map(Path::new).filter(|path| path.is_absolute()).collect();
    for path in paths {
        user_path::reach(path).await?;
    }
    Ok(())
}

impl Mounts {
    /// Mounts the container's volumes on the host, and waits for them and for its binds. [`Mounts::unmount_files`] undoes
    /// that, also after an error.
    pub(crate) async fn reach(&self, record: &Record) -> Result<()> {
        let id = record.id.as_str();
        self.volumes.mount_plugin_volumes(id, &record.mounts).await?;
        for point in &record.mounts {
            if let Some(name) = &point.name {
                self.volumes.reach(name, id).await?;
            } else if point.typ.as_deref() == Some(BIND) {
                user_path::reach(Path::new(point.source.as_deref().unwrap_or_default())).await?;
            }
        }
        Ok(())
    }
}
