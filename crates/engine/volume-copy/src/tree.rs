//! Opens paths below a directory. The kernel refuses every path that has a symbolic link or leads out of it.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{OFlag, ResolveFlag, openat};
use nix::sys::stat::Mode;
use nix::unistd::{UnlinkatFlags, unlinkat};
use swarm_files::root::{open_resolved, through_proc};
use swarm_files::tree_removal::remove_tree;

/// The directory of a volume.
pub(crate) struct Tree {
    pub(crate) root: OwnedFd,
}

impl Tree {
    pub(crate) fn new(directory: &Path) -> io::Result<Self> {
        Ok(Self { root: File::open(directory)?.into() })
    }

    /// A handle of the file itself, even if it is a symbolic link. Opening it has no effect, also for a device.
    pub(crate) fn handle(&self, path: &[u8]) -> io::Result<OwnedFd> {
        let path = Path::new(OsStr::from_bytes(if path.is_empty() { b"." } else { path }));
        let resolve = ResolveFlag::RESOLVE_BENEATH | ResolveFlag::RESOLVE_NO_SYMLINKS;
        open_resolved(&self.root, path, OFlag::O_PATH | OFlag::O_NOFOLLOW, resolve)
    }

    /// The directory that holds a file, and the file's name in it.
    pub(crate) fn place<'a>(&self, path: &'a [u8]) -> io::Result<(OwnedFd, &'a OsStr)> {
        let (parent, name) = split(path);
        Ok((self.handle(parent)?, OsStr::from_bytes(name)))
    }

    /// Creates an empty regular file in place of whatever has the path.
    pub(crate) fn replace(&self, path: &[u8]) -> io::Result<File> {
        let (directory, name) = self.place(path)?;
        let flags = OFlag::O_RDWR | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_CLOEXEC;
        let create = || openat(&directory, name, flags, Mode::S_IRUSR | Mode::S_IWUSR);
        match create() {
            Err(Errno::EEXIST) => self.remove(path)?,
            created => return Ok(created?.into()),
        }
        Ok(create()?.into())
    }

    /// Removes a file of any type, if it exists.
    pub(crate) fn remove(&self, path: &[u8]) -> io::Result<()> {
        let (directory, name) = self.place(path)?;
        match unlinkat(&directory, name, UnlinkatFlags::NoRemoveDir) {
            Ok(()) | Err(Errno::ENOENT) => Ok(()),
            Err(Errno::EISDIR) => remove_tree(through_proc(&directory).join(name)),
            Err(error) => Err(error.into()),
        }
    }
}

/// The path of a file's directory, and the file's name.
pub(crate) fn split(path: &[u8]) -> (&[u8], &[u8]) {
    match path.iter().rposition(|byte| *byte == b'/') {
        Some(separator) => (&path[..separator], &path[separator + 1..]),
        None => (b"", path),
    }
}

/// The opposite of [`split`].
pub(crate) fn join(directory: &[u8], name: &[u8]) -> Vec<u8> {
    let separator: &[u8] = if directory.is_empty() { b"" } else { b"/" };
    [directory, separator, name].concat()
}

/// Whether an error means that a container has removed the file, or has replaced it or one of its directories.
pub(crate) fn is_gone(error: &io::Error) -> bool {
    matches!(
        error.raw_os_error().map(Errno::from_raw),
        Some(Errno::ENOENT | Errno::ENOTDIR | Errno::ELOOP)
    )
}
