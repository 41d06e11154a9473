//! The mount namespace in which a container's root is put together.
//!
//! Every container adds mounts to the host, and on a full node it takes milliseconds to copy and discard them. So a
//! container begins with a copy of an [`EmptyNamespace`] if it can.

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::path::Path;

use nix::fcntl::{OFlag, openat};
use nix::mount::{MntFlags, MsFlags, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::stat::Mode;
use nix::unistd::{fchdir, pivot_root};
use swarm_files::mount_tree::MountTree;

/// Where a new root is mounted before it replaces the old one. The host and an [`EmptyNamespace`] have this directory.
const NEW_ROOT: &str = "/proc";

/// A mount namespace that has nothing but its root. The spawner makes one for all its shims.
pub(crate) struct EmptyNamespace(OwnedFd);

impl EmptyNamespace {
    /// Returns `None` if the host does not allow it.
    pub(crate) fn create() -> io::Result<Option<Self>> {
        let way_back = WayBack::open()?;
        let create = || -> io::Result<Self> {
            let process = File::open("/proc/self")?;
            unshare(CloneFlags::CLONE_NEWNS)?;
            let namespace = openat(process, "ns/mnt", OFlag::O_CLOEXEC, Mode::empty())?;
            protect_host()?;
            let root = MountTree::create("tmpfs", Path::new("tmpfs"), &[])?;
            root.attach(&File::open(NEW_ROOT)?)?;
            replace_root(&root)?;
            fs::create_dir(NEW_ROOT)?;
            Ok(Self(namespace))
        };
        let created = create().ok();
        way_back.take().map(|()| created)
    }

    /// Moves this process to a copy of the namespace. Returns the mount point for a new root.
    pub(super) fn enter_copy(self) -> io::Result<File> {
        setns(self.0, CloneFlags::CLONE_NEWNS)?;
        unshare(CloneFlags::CLONE_NEWNS)?;
        File::open(NEW_ROOT)
    }
}

impl AsRawFd for EmptyNamespace {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}

/// The way back to this process's namespace and directory.
pub(super) struct WayBack {
    namespace: File,
    directory: File,
}

impl WayBack {
    pub(super) fn open() -> io::Result<Self> {
        Ok(Self { namespace: File::open("/proc/self/ns/mnt")?, directory: File::open(".")? })
    }

    pub(super) fn take(self) -> io::Result<()> {
        setns(self.namespace, CloneFlags::CLONE_NEWNS)?;
        Ok(fchdir(self.directory)?)
    }
}

/// Keeps the changes in a copy of the host's namespace from propagating to the host.
pub(super) fn protect_host() -> io::Result<()> {
    MountTree::at(Path::new("/"))?.set_propagation(MsFlags::MS_SLAVE | MsFlags::MS_REC)
}

/// Makes an attached tree the root, and unmounts everything else.
pub(super) fn replace_root(root: &MountTree) -> io::Result<()> {
    fchdir(root)?;
    // The old root ends up on top of the new one.
    pivot_root(".", ".")?;
    umount2(".", MntFlags::MNT_DETACH)?;
    std::env::set_current_dir("/")
}
