//! Directories for work in progress. They end with their owner, or at the next start if the daemon is killed.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use nix::mount::{MntFlags, umount2};
use swarm_base::error::{Result, io as io_error};
use swarm_files::durable::scratch_path;
use swarm_files::tree_removal::remove_tree;

use crate::container::mounts::propagation::mounts_below;
use crate::engine::Engine;

/// A directory that only root can enter. Dropping it removes it in the background.
#[derive(Debug)]
pub struct Scratch(PathBuf);

impl Engine {
    /// The builder's directory in the data root. It may not exist yet.
    pub fn builder_directory(&self) -> PathBuf {
        self.config().data_root.join("builder")
    }

    /// A new directory on the file system of the images.
    pub fn scratch(&self) -> Result<Scratch> {
        let path = scratch_path(&self.builder_directory().join("tmp"));
        let made = DirBuilder::new().recursive(true).mode(0o700).create(&path);
        made.map_err(io_error("creating a folder for the build"))?;
        Ok(Scratch(path))
    }

    /// Removes the directories of a daemon that was killed.
    pub(crate) fn remove_scratch(&self) {
        let directory = self.builder_directory().join("tmp");
        let Ok(entries) = fs::read_dir(&directory) else { return };
        for point in mounts_below(&directory).unwrap_or_default().iter().rev() {
            let _ = umount2(point, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW);
        }
        entries.flatten().for_each(|entry| drop(Scratch(entry.path())));
    }
}

impl Scratch {
    /// Its path.
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let path = std::mem::take(&mut self.0);
        let remove = move || match remove_tree(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(path = %path.display(), %error, "can't remove a build's folder before the next start");
            }
            _ => {}
        };
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn_blocking(remove)),
            Err(_) => remove(),
        }
    }
}
