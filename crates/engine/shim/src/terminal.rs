//! A new terminal in a container, so that its programs see it as `/dev/pts/N`.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use nix::fcntl::{OFlag, ResolveFlag};
use nix::sys::statfs::{FsType, fstatfs};
use swarm_files::root::{open_in_root, open_resolved};

use super::entry::check_pid;
use super::sys;

/// The file system type of terminals (`DEVPTS_SUPER_MAGIC`).
const DEVPTS: FsType = FsType(0x1cd1);

/// Opens a terminal in the container `id`, whose init has this PID; returns our end and the program's. `size` is rows and
/// columns.
pub(super) fn open(pid: i32, id: &str, size: Option<(u16, u16)>) -> io::Result<(OwnedFd, OwnedFd)> {
    let root = File::open(format!("/proc/{pid}/root"))?;
    check_pid(pid, id)?;
    open_in(devpts_of(&root)?, size)
}

/// The file system of terminals in a container's root.
pub(super) fn devpts_of(root: &impl AsFd) -> io::Result<OwnedFd> {
    // The container controls these names, so they must not lead out of its root, or to another kind of file.
    let devpts = open_in_root(root, Path::new("dev/pts"), OFlag::O_PATH | OFlag::O_DIRECTORY)?;
    if fstatfs(&devpts)?.filesystem_type() != DEVPTS {
        return Err(io::Error::other("the container's /dev/pts has no terminals"));
    }
    Ok(devpts)
}

/// Like [`open`], in a file system of terminals.
pub(super) fn open_in(
    devpts: impl AsFd,
    size: Option<(u16, u16)>,
) -> io::Result<(OwnedFd, OwnedFd)> {
    let flags = OFlag::O_RDWR | OFlag::O_NOCTTY;
    let ours = open_resolved(&devpts, Path::new("ptmx"), flags, ResolveFlag::RESOLVE_NO_XDEV)?;
    let theirs = sys::open_terminal_peer(&ours)?;
    if let Some((rows, columns)) = size {
        sys::resize(&ours, rows, columns)?;
    }
    Ok((ours, theirs))
}
