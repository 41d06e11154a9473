//! File system access that is confined to one directory.
//!
//! The kernel resolves every path (`openat2`, RESOLVE_IN_ROOT) as if this directory were the root: `..` leads no
//! further up, absolute symlinks start there, and magic links fail. So no check here can be raced or forgotten.
//! Symlinks in parent paths are followed, as archives of merged-/usr systems need.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

use nix::fcntl::{AT_FDCWD, AtFlags, OFlag, open, openat};
use nix::sys::stat::{
    FchmodatFlags, FileStat, Mode, SFlag, fchmodat, fstat, fstatat, futimens, mkdirat,
};
use nix::sys::time::TimeSpec;
use nix::unistd::{UnlinkatFlags, unlinkat};
use swarm_files::root::{open_in_root, through_proc};
use swarm_files::tree_removal::remove_tree;

/// A directory that paths resolved below it cannot escape.
pub(super) struct Root {
    fd: OwnedFd,
}

/// An open directory and the name of an entry in it.
pub struct Place {
    directory: OwnedFd,
    name: OsString,
}

impl Root {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        Ok(Self {
            fd: open(path, OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC, Mode::empty())?,
        })
    }

    /// Opens a directory below the root.
    pub(super) fn directory(&self, path: &Path) -> io::Result<OwnedFd> {
        let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
        open_in_root(&self.fd, path, OFlag::O_RDONLY | OFlag::O_DIRECTORY)
    }

    /// Opens the directory that holds `path`, a path from [`inside`](crate::tarball::inside).
    pub(super) fn place(&self, path: &Path) -> io::Result<Place> {
        let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?.to_owned();
        Ok(Place { directory: self.directory(path.parent().unwrap_or(Path::new("")))?, name })
    }

    /// The root itself, as its own entry `.`.
    pub(super) fn itself(&self) -> io::Result<Place> {
        Ok(Place { directory: self.directory(Path::new(""))?, name: ".".into() })
    }

    /// Creates the missing directories of `path`, owned by root and with mode 0755 whatever the umask is.
    pub(super) fn create_directories(&self, path: &Path) -> io::Result<()> {
        let mode = Mode::from_bits_truncate(0o755);
        let mut below = PathBuf::new();
        for part in path {
            below.push(part);
            let place = self.place(&below)?;
            // The parent of an existing directory may be read-only.
            if place.status()?.is_some() {
                continue;
            }
            place.keeping_time(|| match mkdirat(&place.directory, part, mode) {
                Ok(()) => place.set_mode(mode),
                Err(nix::Error::EEXIST) => Ok(()),
                Err(error) => Err(error.into()),
            })?;
        }
        Ok(())
    }
}

impl Place {
    /// The open directory that holds the file.
    pub fn directory(&self) -> BorrowedFd<'_> {
        self.directory.as_fd()
    }

    /// The file's name in that directory.
    pub fn name(&self) -> &OsStr {
        &self.name
    }

    /// Changes entries of the directory but preserves its modification time, which the archive sets before or after.
    pub fn keeping_time<T>(&self, change: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let status = fstat(&self.directory)?;
        let changed = change()?;
        let modified = TimeSpec::new(status.st_mtime, status.st_mtime_nsec);
        futimens(&self.directory, &TimeSpec::UTIME_OMIT, &modified)?;
        Ok(changed)
    }

    /// Sets the entry's mode. Never follows a symlink, which a running container may have put there.
    pub(super) fn set_mode(&self, mode: Mode) -> io::Result<()> {
        let flags = OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let entry = openat(&self.directory, self.name(), flags, Mode::empty())?;
        Ok(fchmodat(AT_FDCWD, &through_proc(&entry), mode, FchmodatFlags::FollowSymlink)?)
    }

    /// Another entry of the same directory.
    pub fn sibling(&self, name: &OsStr) -> io::Result<Self> {
        Ok(Self { directory: self.directory.try_clone()?, name: name.to_owned() })
    }

    /// A path to the entry for calls without an `at` form. Such calls must not follow a symlink in its last part.
    pub(super) fn through_proc(&self) -> PathBuf {
        through_proc(&self.directory).join(&self.name)
    }

    /// The entry's own status, if it exists.
    pub fn status(&self) -> io::Result<Option<FileStat>> {
        match fstatat(&self.directory, self.name.as_os_str(), AtFlags::AT_SYMLINK_NOFOLLOW) {
            Ok(status) => Ok(Some(status)),
            Err(nix::Error::ENOENT) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Removes the entry, whatever its type is.
    pub fn remove(&self) -> io::Result<()> {
        match self.status()? {
            None => Ok(()),
            Some(status) if is_directory(&status) => remove_tree(self.through_proc()),
            Some(_) => {
                Ok(unlinkat(&self.directory, self.name.as_os_str(), UnlinkatFlags::NoRemoveDir)?)
            }
        }
    }
}

/// Whether the status is that of a directory.
pub fn is_directory(status: &FileStat) -> bool {
    file_type(status) == SFlag::S_IFDIR
}

/// Whether the status is that of an overlayfs whiteout.
pub(super) fn is_whiteout(status: &FileStat) -> bool {
    file_type(status) == SFlag::S_IFCHR && status.st_rdev == 0
}

fn file_type(status: &FileStat) -> SFlag {
    SFlag::from_bits_truncate(status.st_mode & SFlag::S_IFMT.bits())
}
