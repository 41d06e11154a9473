//! Directories for work in progress. They end with their owner, or at the next start if the daemon is killed.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use nix::mount::{MntFlags, umount2};
use swarm_base::error::{Result, io as io_error};
use swarm_files::durable::scratch_path;
use swarm_files::tree_removal::remove_tree;
use tokio_util::task::TaskTracker;

use crate::propagation::mounts_below;

/// A directory that only root can enter. Dropping it removes it in the background.
#[derive(Debug)]
pub struct Scratch {
    path: PathBuf,
    removals: TaskTracker,
}

/// Hands out [`Scratch`] directories.
#[derive(Debug)]
pub struct ScratchSpace {
    directory: PathBuf,
    removals: TaskTracker,
}

impl ScratchSpace {
    pub(crate) fn new(directory: PathBuf) -> Self {
        Self { directory, removals: TaskTracker::new() }
    }

    /// A new directory on the file system of the images.
    pub fn create(&self) -> Result<Scratch> {
        let path = scratch_path(&self.directory);
        let made = DirBuilder::new().recursive(true).mode(0o700).create(&path);
        made.map_err(io_error("creating a folder for the build"))?;
        Ok(self.scratch_at(path))
    }

    /// Waits until the directories that were dropped are gone. A runtime that ends skips the removals in its queue.
    pub async fn finish_removals(&self) {
        self.removals.close();
        self.removals.wait().await;
    }

    /// Removes the directories of a daemon that was killed.
    pub(crate) fn remove_leftovers(&self) {
        let Ok(entries) = fs::read_dir(&self.directory) else { return };
        for point in mounts_below(&self.directory).unwrap_or_default().iter().rev() {
            let _ = umount2(point, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW);
        }
        entries.flatten().for_each(|entry| drop(self.scratch_at(entry.path())));
    }

    fn scratch_at(&self, path: PathBuf) -> Scratch {
        Scratch { path, removals: self.removals.clone() }
    }
}

impl Scratch {
    /// Its path.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let path = std::mem::take(&mut self.path);
        let remove = move || match remove_tree(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(path = %path.display(), %error, "can't remove a build's folder before the next start");
            }
            _ => {}
        };
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) => drop(self.removals.spawn_blocking_on(remove, &runtime)),
            Err(_) => remove(),
        }
    }
}
