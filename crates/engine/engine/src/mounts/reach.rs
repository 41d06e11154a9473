//! Waits until the sources of a container's mounts answer, before any code blocks on them.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bollard_stubs::models::{HostConfig, MountPoint, MountType};
use swarm_base::error::{Error, Result};
use swarm_blocking::user_path;

use super::{BIND, Mounts, destination};
use crate::container::{Container, Record};

/// How long a wait goes on after an interruption, so that a stop does not spoil a copy whose mounts do answer.
const LAST_CHANCE: Duration = Duration::from_secs(1);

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
    pub(crate) async fn reach(&self, container: &Container, record: &Record) -> Result<()> {
        let interruption = container.interruption.notified();
        self.volumes.mount_plugin_volumes(record.id.as_str(), &record.mounts).await?;
        let interrupted = async {
            interruption.await;
            tokio::time::sleep(LAST_CHANCE).await;
        };
        tokio::select! {
            reached = self.reach_each(record) => reached,
            () = interrupted => Err(Error::conflict("the container was stopped while it waited for its mounts")),
        }
    }

    async fn reach_each(&self, record: &Record) -> Result<()> {
        for point in &record.mounts {
            if let Some(name) = &point.name {
                self.volumes.reach(name, record.id.as_str()).await?;
            } else if point.typ.as_deref() == Some(BIND) {
                for path in paths_in_bind(point, record) {
                    user_path::reach(&path).await?;
                }
            }
        }
        Ok(())
    }
}

/// The paths of the host that a start looks up in a bind: its source, and the working directory and the mount points that
/// lie in it. Those may be on other file systems.
fn paths_in_bind(bind: &MountPoint, record: &Record) -> Vec<PathBuf> {
    let source = Path::new(bind.source.as_deref().unwrap_or_default());
    let root = bind.destination.as_deref().unwrap_or_default();
    let destinations = record.mounts.iter().filter_map(|point| point.destination.as_deref());
    let inner = destinations
        .chain(record.config.working_dir.as_deref())
        .filter_map(|path| destination(path).ok());
    let on_host = |path: String| {
        let below = Path::new(&path).strip_prefix(root).ok()?;
        Some(source.components().chain(below.components()).collect())
    };
    inner.filter_map(on_host).collect()
}
