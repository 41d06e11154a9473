//! A disk that fills up quickly.

use std::path::Path;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use tempfile::TempDir;

/// A tmpfs of limited size, unmounted on drop.
pub(crate) struct SmallDisk(TempDir);

impl SmallDisk {
    pub(crate) fn new(options: &str) -> Self {
        let directory = TempDir::new().expect("temporary directory");
        mount(Some("tmpfs"), directory.path(), Some("tmpfs"), MsFlags::empty(), Some(options))
            .expect("mount tmpfs");
        Self(directory)
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = umount2(self.0.path(), MntFlags::MNT_DETACH);
    }
}
