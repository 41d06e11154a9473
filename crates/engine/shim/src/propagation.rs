//! `bind-propagation`: controls which mounts propagate between the host and a container's binds.
//!
//! libcontainer makes all mounts of a container slaves of the host's and ignores the propagation of individual binds.
//! So this module sets the propagation after the container's mounts are made. Usually all are private, which takes one
//! call. Otherwise the binds are unmounted, the last one first, and mounted again one by one with their propagation, as
//! in runc. A shared bind is mounted from a clone made outside the container, since a slave can't become its master's
//! peer again. This drops the masks and read-only mounts below its path, which would appear on the host.
//!
//! The paths here lie in the container's own root, which no other container can change. `late_mounts` makes the rest.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use libcontainer::oci_spec::runtime::{Mount, Spec};
use libcontainer::syscall::linux::{
    AT_EMPTY_PATH, AT_RECURSIVE, MOUNT_ATTR_NODEV, MOUNT_ATTR_NOEXEC, MOUNT_ATTR_NOSUID,
    MOUNT_ATTR_RDONLY, MOVE_MOUNT_F_EMPTY_PATH, MOVE_MOUNT_T_EMPTY_PATH, MountAttr,
};
use libcontainer::syscall::syscall::create_syscall;
use libcontainer::syscall::{Syscall, SyscallError};
use nix::mount::{MntFlags, MsFlags, mount, umount2};

const PRIVATE: MsFlags = MsFlags::MS_PRIVATE.union(MsFlags::MS_REC);
const UNCHANGED: MountAttr = MountAttr { attr_set: 0, attr_clr: 0, propagation: 0, userns_fd: 0 };
const RESTRICTIONS: [(&str, u64); 5] = [
    ("ro", MOUNT_ATTR_RDONLY),
    ("rro", MOUNT_ATTR_RDONLY),
    ("nosuid", MOUNT_ATTR_NOSUID),
    ("nodev", MOUNT_ATTR_NODEV),
    ("noexec", MOUNT_ATTR_NOEXEC),
];

/// The propagation of a container's binds, read outside the container and applied inside.
#[derive(Clone, Default)]
pub(super) struct Propagation {
    binds: Vec<Bind>,
}

/// A mount that specifies its propagation.
#[derive(Clone)]
struct Bind {
    destination: PathBuf,
    propagation: MsFlags,
    /// The source as a peer of the host's mount, if it is to be shared.
    shared: Option<Arc<OwnedFd>>,
}

impl Propagation {
    /// Reads a specification, in the host's mount namespace.
    pub(super) fn of(spec: &Spec) -> io::Result<Self> {
        let mounts = spec.mounts().iter().flatten();
        let binds = mounts.filter_map(|mount| Bind::of(mount).transpose());
        Ok(Self { binds: binds.collect::<io::Result<_>>()? })
    }

    /// Applies it, inside the container and with all capabilities.
    pub(super) fn apply(&self) -> io::Result<()> {
        if self.binds.iter().all(|bind| bind.propagation == PRIVATE) {
            return set(Path::new("/"), PRIVATE);
        }
        let system = create_syscall();
        let mut trees = Vec::new();
        for bind in self.binds.iter().rev() {
            trees.push(bind.detach(&*system)?);
        }
        for (bind, tree) in self.binds.iter().zip(trees.into_iter().rev()) {
            bind.put(&tree)?;
        }
        if self.binds.iter().any(|bind| bind.shared.is_some()) {
            set(Path::new("/"), MsFlags::MS_SHARED)?;
        }
        Ok(())
    }
}

impl Bind {
    fn of(mount: &Mount) -> io::Result<Option<Self>> {
        let options = mount.options().as_deref().unwrap_or_default();
        let Some(propagation) = options.iter().find_map(|option| flags(option)) else {
            return Ok(None);
        };
        let shared = match mount.source() {
            Some(source) if propagation.contains(MsFlags::MS_SHARED) => {
                Some(Arc::new(clone_source(source, options)?))
            }
            _ => None,
        };
        Ok(Some(Self { destination: mount.destination().clone(), propagation, shared }))
    }

    fn detach(&self, system: &dyn Syscall) -> io::Result<Arc<OwnedFd>> {
        let tree = match &self.shared {
            Some(tree) => tree.clone(),
            None => Arc::new(clone_tree(system, &self.destination, true)?),
        };
        umount2(&self.destination, MntFlags::MNT_DETACH)?;
        Ok(tree)
    }

    /// Mounts a tree at the destination with its propagation.
    fn put(&self, tree: &OwnedFd) -> io::Result<()> {
        let mut options = File::options();
        attach(tree, &options.read(true).custom_flags(libc::O_PATH).open(&self.destination)?)?;
        set(&self.destination, self.propagation)
    }
}

/// Mounts a detached tree.
pub(super) fn attach(tree: &OwnedFd, place: &File) -> io::Result<()> {
    let flags = MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_EMPTY_PATH;
    let moved = create_syscall().move_mount(tree.as_fd(), None, place.as_fd(), None, flags);
    moved.map_err(plain)
}

/// Gives a tree that has been attached the propagation of its mount's options.
pub(super) fn set_on_tree(tree: &OwnedFd, mount: &Mount) -> io::Result<()> {
    let wanted = mount.options().iter().flatten().find_map(|option| flags(option));
    let wanted = wanted.unwrap_or(PRIVATE);
    let propagation = wanted.difference(MsFlags::MS_REC).bits();
    change(tree, MountAttr { propagation, ..UNCHANGED }, wanted.contains(MsFlags::MS_REC))
}

/// Returns a detached copy of the single mount at a path.
pub(super) fn clone_mount(path: &Path) -> io::Result<OwnedFd> {
    clone_tree(&*create_syscall(), path, false)
}

/// Returns a detached copy of the mounts at and below a path.
pub(super) fn clone_mounts(path: &Path) -> io::Result<OwnedFd> {
    clone_tree(&*create_syscall(), path, true)
}

/// The flags of mount(2) for one of Docker's options.
fn flags(option: &str) -> Option<MsFlags> {
    let (word, depth) = match option.strip_prefix('r') {
        Some(word) => (word, MsFlags::MS_REC),
        None => (option, MsFlags::empty()),
    };
    let kind = match word {
        "private" => MsFlags::MS_PRIVATE,
        "slave" => MsFlags::MS_SLAVE,
        "shared" => MsFlags::MS_SHARED,
        _ => return None,
    };
    Some(kind | depth)
}

pub(super) fn set(path: &Path, propagation: MsFlags) -> io::Result<()> {
    Ok(mount(None::<&str>, path, None::<&str>, propagation, None::<&str>)?)
}

/// Clones a bind's source, with the options that libcontainer sets on its own clone.
pub(super) fn clone_source(source: &Path, options: &[String]) -> io::Result<OwnedFd> {
    let has = |wanted: &str| options.iter().any(|option| option == wanted);
    let tree = clone_tree(&*create_syscall(), source, has("rbind"))?;
    for (option, attr_set) in RESTRICTIONS.into_iter().filter(|(option, _)| has(option)) {
        change(&tree, MountAttr { attr_set, ..UNCHANGED }, option == "rro")?;
    }
    Ok(tree)
}

fn change(tree: &OwnedFd, attributes: MountAttr, below: bool) -> io::Result<()> {
    let flags = AT_EMPTY_PATH | if below { AT_RECURSIVE } else { 0 };
    let system = create_syscall();
    let size = size_of::<MountAttr>();
    system.mount_setattr(tree.as_fd(), Path::new(""), flags, &attributes, size).map_err(plain)
}

/// Returns a detached copy of the mount at a path; with `below`, includes the mounts below it.
fn clone_tree(system: &dyn Syscall, path: &Path, below: bool) -> io::Result<OwnedFd> {
    let path = path.to_str().ok_or(io::ErrorKind::InvalidInput)?;
    let depth = if below { AT_RECURSIVE } else { 0 };
    let flags = libc::OPEN_TREE_CLONE | libc::OPEN_TREE_CLOEXEC | depth;
    system.open_tree(libc::AT_FDCWD, Some(path), flags).map_err(plain)
}

fn plain(error: SyscallError) -> io::Error {
    match error {
        SyscallError::Nix(error) => error.into(),
        other => io::Error::other(other),
    }
}
