//! A new terminal in a running container, so that its programs see it as `/dev/pts/N`.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;

use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2};
use nix::sys::statfs::{FsType, fstatfs};

use super::entry::check_pid;
use super::sys;

/// The file system type of terminals (`DEVPTS_SUPER_MAGIC`).
const DEVPTS: FsType = FsType(0x1cd1);

/// Opens a terminal in the container `id`, whose init has this PID; returns our end and the program's. `size` is rows and
/// columns.
pub(super) fn open(pid: i32, id: &str, size: Option<(u16, u16)>) -> io::Result<(OwnedFd, OwnedFd)> {
    let root = File::open(format!("/proc/{pid}/root"))?;
    check_pid(pid, id)?;
    // The container controls these names, so they must not lead out of its root, or to another kind of file.
    let how = OpenHow::new()
        .flags(OFlag::O_RDWR | OFlag::O_NOCTTY | OFlag::O_CLOEXEC)
        .resolve(ResolveFlag::RESOLVE_IN_ROOT | ResolveFlag::RESOLVE_NO_MAGICLINKS);
    let ours = openat2(&root, "dev/pts/ptmx", how)?;
    if fstatfs(&ours)?.filesystem_type() != DEVPTS {
        return Err(io::Error::other("the container's /dev/pts has no terminals"));
    }
    let theirs = sys::open_terminal_peer(&ours)?;
    if let Some((rows, columns)) = size {
        sys::resize(&ours, rows, columns)?;
    }
    Ok((ours, theirs))
}
