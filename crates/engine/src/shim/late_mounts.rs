//! `-v /dev:/dev`: a container that uses a folder of the host as `/dev` instead of a fresh one.
//!
//! libcontainer adds its own nodes and links to whatever is mounted there, even to the host's `/dev`. So it gets a
//! fresh one as usual, and the user's mounts replace it once the container is otherwise complete.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::Arc;

use libcontainer::oci_spec::runtime::Mount;
use nix::mount::{MntFlags, MsFlags, mount, umount2};

use super::propagation::{self, Bind};

const DEV: &str = "/dev";
const CONSOLE: &str = "/dev/console";

/// The mounts at and below `/dev`, parents before children.
#[derive(Clone, Default)]
pub(super) struct OwnDev {
    mounts: Vec<Place>,
    /// Whether to mount the container's terminal as its console.
    tty: bool,
}

#[derive(Clone)]
enum Place {
    Bind { bind: Bind, tree: Arc<OwnedFd> },
    Tmpfs(Mount),
}

impl OwnDev {
    /// Opens the sources, in the host's mount namespace.
    pub(super) fn open(mounts: &[Mount], tty: bool) -> io::Result<Self> {
        let mounts = mounts.iter().map(|mount| match mount.source() {
            Some(source) if mount.typ().as_deref() == Some("bind") => {
                let options = mount.options().as_deref().unwrap_or_default();
                let tree = Arc::new(propagation::clone_source(source, options)?);
                Ok(Place::Bind { bind: Bind::new(mount), tree })
            }
            _ => Ok(Place::Tmpfs(mount.clone())),
        });
        Ok(Self { mounts: mounts.collect::<io::Result<_>>()?, tty })
    }

    /// Replaces the fresh `/dev`, inside the container and with all capabilities.
    pub(super) fn apply(&self) -> io::Result<()> {
        if self.mounts.is_empty() {
            return Ok(());
        }
        let console = self.tty.then(|| propagation::clone_mount(Path::new(CONSOLE))).transpose()?;
        umount2(DEV, MntFlags::MNT_DETACH)?;
        for place in &self.mounts {
            match place {
                Place::Bind { bind, tree } => bind.put(tree)?,
                Place::Tmpfs(tmpfs) => mount_tmpfs(tmpfs)?,
            }
        }
        match console {
            Some(console) if File::open(CONSOLE).is_ok() => {
                propagation::put(&console, Path::new(CONSOLE))
            }
            _ => Ok(()),
        }
    }
}

fn mount_tmpfs(tmpfs: &Mount) -> io::Result<()> {
    let mut flags = MsFlags::empty();
    let mut data = Vec::new();
    for option in tmpfs.options().iter().flatten() {
        match option.as_str() {
            "ro" => flags |= MsFlags::MS_RDONLY,
            "noexec" => flags |= MsFlags::MS_NOEXEC,
            "nosuid" => flags |= MsFlags::MS_NOSUID,
            "nodev" => flags |= MsFlags::MS_NODEV,
            "rprivate" | "rw" | "exec" | "suid" | "dev" => {}
            other => data.push(other),
        }
    }
    let data = data.join(",");
    Ok(mount(Some("tmpfs"), tmpfs.destination(), Some("tmpfs"), flags, Some(data.as_str()))?)
}
