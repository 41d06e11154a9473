//! A file system in memory for the secrets and agent sockets of one step, so that no secret reaches a disk.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use swarm_base::error::{Result, io as io_error};
use swarm_dockerfile::graph::Access;
use swarm_engine::Engine;
use swarm_engine::build::Scratch;

/// A mounted tmpfs that only root can enter.
pub(super) struct SecretDirectory(Scratch);

impl SecretDirectory {
    pub(super) fn mount(engine: &Engine) -> Result<Self> {
        let scratch = engine.scratch().create()?;
        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
        mount(Some("tmpfs"), scratch.path(), Some("tmpfs"), flags, Some("mode=700"))
            .map_err(|error| io_error("mounting a tmpfs for secrets")(error.into()))?;
        Ok(Self(scratch))
    }

    pub(super) fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for SecretDirectory {
    fn drop(&mut self) {
        let _ = umount2(self.path(), MntFlags::MNT_DETACH);
    }
}

/// Sets the owner and the mode of a path.
pub(super) fn grant(path: &Path, access: Access) -> io::Result<()> {
    chown(path, Some(access.uid), Some(access.gid))?;
    fs::set_permissions(path, Permissions::from_mode(access.mode))
}
