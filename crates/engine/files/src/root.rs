//! Safe access to the files below a directory that a container or an image controls.
//!
//! The kernel resolves paths inside that root and never leaves it (openat2), so symbolic links can't lead outside.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Component, Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{AtFlags, OFlag, OpenHow, ResolveFlag, openat2, readlinkat};
use nix::sys::stat::{Mode, mkdirat};
use nix::unistd::{Gid, Uid, UnlinkatFlags, fchownat, unlinkat};

/// At most this much is read of a passwd or group file.
const FILE_BYTES_MAX: u64 = 1024 * 1024;
/// The kernel gives up on a path with `..` if anything on the host is renamed or mounted during the lookup.
const LOOKUP_RETRIES_MAX: usize = 128;

/// Opens a path as if `root` were the root.
pub fn open_in_root(root: &impl AsFd, path: &Path, flags: OFlag) -> io::Result<OwnedFd> {
    open_resolved(root, path, flags, ResolveFlag::RESOLVE_IN_ROOT)
}

/// Opens a path below `root`. `resolve` says what happens to a path that leads out of it.
pub fn open_resolved(
    root: &impl AsFd,
    path: &Path,
    flags: OFlag,
    resolve: ResolveFlag,
) -> io::Result<OwnedFd> {
    let how = OpenHow::new()
        .flags(flags | OFlag::O_CLOEXEC)
        .resolve(resolve | ResolveFlag::RESOLVE_NO_MAGICLINKS);
    for _ in 0..LOOKUP_RETRIES_MAX {
        match openat2(root, path, how) {
            Err(Errno::EAGAIN) => {}
            opened => return Ok(opened?),
        }
    }
    Err(Errno::EAGAIN.into())
}

/// A path to an open file that does not depend on its name.
pub fn through_proc(file: &impl AsRawFd) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

/// A container's root, in which paths resolve as they do for the container.
pub struct Root {
    directory: OwnedFd,
}

impl Root {
    /// Opens the root.
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(Self { directory: File::open(path)?.into() })
    }

    /// Opens a path in the root.
    pub fn open_in(&self, path: &Path, flags: OFlag) -> io::Result<OwnedFd> {
        let inside = path.trim_prefix("/");
        let inside = if inside.as_os_str().is_empty() { Path::new(".") } else { inside };
        open_in_root(&self.directory, inside, flags)
    }

    /// The target of a symbolic link; `None` if the path does not exist or is not a link.
    pub fn read_link(&self, path: &Path) -> io::Result<Option<PathBuf>> {
        let link = match self.open_in(path, OFlag::O_PATH | OFlag::O_NOFOLLOW) {
            Ok(link) => link,
            Err(error) => {
                return match error.raw_os_error() {
                    Some(libc::ENOENT | libc::ENOTDIR) => Ok(None),
                    _ => Err(error),
                };
            }
        };
        match readlinkat(link.as_fd(), "") {
            Ok(target) => Ok(Some(target.into())),
            Err(Errno::ENOENT | Errno::EINVAL) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Reads a small text file; empty if it does not exist.
    pub fn read_text(&self, path: &Path) -> io::Result<String> {
        // Merely opening a device may have effects.
        let file = match self.open_in(path, OFlag::O_PATH) {
            Ok(file) => File::from(file),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(String::new()),
            Err(error) => return Err(error),
        };
        let mut bytes = Vec::new();
        if file.metadata()?.is_file() {
            let mut options = File::options();
            let file =
                options.read(true).custom_flags(libc::O_NONBLOCK).open(through_proc(&file))?;
            file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
        }
        Ok(String::from_utf8_lossy_owned(bytes))
    }

    /// Whether the path exists and is not a directory.
    pub fn is_file(&self, path: &Path) -> bool {
        let found = self.open_in(path, OFlag::O_PATH).map(File::from);
        found.and_then(|file| file.metadata()).is_ok_and(|metadata| !metadata.is_dir())
    }

    /// Removes a file or a link.
    pub fn remove_file(&self, path: &Path) -> io::Result<()> {
        let (parent, name) = path.parent().zip(path.file_name()).ok_or(Errno::EISDIR)?;
        let directory = self.open_in(parent, OFlag::O_PATH | OFlag::O_DIRECTORY)?;
        Ok(unlinkat(&directory, name, UnlinkatFlags::NoRemoveDir)?)
    }

    /// Creates a directory and its missing parents.
    pub fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut made = PathBuf::from("/");
        for component in path.components() {
            let Component::Normal(name) = component else { continue };
            let parent = self.open_in(&made, OFlag::O_PATH | OFlag::O_DIRECTORY)?;
            made.push(name);
            if self.open_in(&made, OFlag::O_PATH).is_ok() {
                continue;
            }
            match mkdirat(parent.as_fd(), Path::new(name), Mode::from_bits_truncate(0o755)) {
                // The directory belongs to root even if this process has switched to the container's user.
                Ok(()) => {
                    let root = (Uid::from_raw(0), Gid::from_raw(0));
                    let flags = AtFlags::AT_SYMLINK_NOFOLLOW;
                    fchownat(parent.as_fd(), Path::new(name), Some(root.0), Some(root.1), flags)?;
                }
                Err(Errno::EEXIST) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}
