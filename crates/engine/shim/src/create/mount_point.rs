//! Opens or creates a path in a container's root.
//!
//! The daemon has resolved the links of the image and of volumes. A link that is there now was put in the way by another
//! container, and could lead a mount onto `/` or `/proc`. So only the kernel's own links are followed.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::path::{Component, Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{OFlag, openat};
use nix::sys::stat::{Mode, SFlag, mkdirat, mknodat};
use nix::sys::statfs::{PROC_SUPER_MAGIC, SYSFS_MAGIC, fstatfs};
use swarm_files::root::open_in_root;

/// What to create where the path is missing.
#[derive(Clone, Copy)]
pub(super) enum Missing {
    Directory,
    File,
    Nothing,
}

/// Returns a descriptor that only names the file (`O_PATH`).
pub(super) fn open(root: impl AsFd, path: &Path, missing: Missing) -> io::Result<File> {
    let names = path.components().filter(|part| matches!(part, Component::Normal(_)));
    let mut names = names.map(Component::as_os_str).peekable();
    let mut place = File::from(root.as_fd().try_clone_to_owned()?);
    let mut walked = PathBuf::new();
    while let Some(name) = names.next() {
        let missing = match (missing, names.peek()) {
            (Missing::File, Some(_)) => Missing::Directory,
            _ => missing,
        };
        walked.push(name);
        place = open_entry(&place, name, missing)?;
        if place.metadata()?.is_symlink() {
            if ![PROC_SUPER_MAGIC, SYSFS_MAGIC].contains(&fstatfs(&place)?.filesystem_type()) {
                return Err(io::Error::other(format!("{name:?} has become a symbolic link")));
            }
            place = open_in_root(&root, &walked, OFlag::O_PATH)?.into();
        }
    }
    Ok(place)
}

fn open_entry(directory: &File, name: &OsStr, missing: Missing) -> io::Result<File> {
    let flags = OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    let open = || openat(directory, name, flags, Mode::empty());
    let mode = Mode::from_bits_truncate;
    let created = match (open(), missing) {
        (Err(Errno::ENOENT), Missing::Directory) => mkdirat(directory, name, mode(0o755)),
        (Err(Errno::ENOENT), Missing::File) => {
            mknodat(directory, name, SFlag::S_IFREG, mode(0o644), 0)
        }
        (opened, _) => return Ok(opened?.into()),
    };
    match created {
        // Another container may start at the same time.
        Ok(()) | Err(Errno::EEXIST) => Ok(open()?.into()),
        Err(error) => Err(error.into()),
    }
}
