//! A container's root file system: an overlay of its image's layers, and safe access to files in it.
//!
//! Layers belong to the image store and are only read. The kernel resolves paths inside a container's root and never
//! leaves that root (openat2), so an image's symbolic links can't lead outside.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Component, Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{AtFlags, OFlag, OpenHow, ResolveFlag, openat2, readlinkat};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::stat::{Mode, mkdirat};
use nix::unistd::{Gid, Uid, UnlinkatFlags, fchownat, unlinkat};

use crate::error::{Result, io as io_error};
use crate::tree_removal::remove_tree;

/// The kernel reads one page of mount options, including the terminating zero.
const OPTIONS_BYTES_MAX: usize = 4095;
/// At most this much is read of a passwd or group file.
const FILE_BYTES_MAX: u64 = 1024 * 1024;
/// The kernel gives up on a path with `..` if anything on the host is renamed or mounted during the lookup.
const LOOKUP_RETRIES_MAX: usize = 128;

/// The folders of one container's overlay.
#[derive(Debug, Clone)]
pub(crate) struct Overlay {
    folder: PathBuf,
    /// Appended to the options of the mount.
    extra_options: String,
}

impl Overlay {
    /// The overlay in `folder`.
    pub(crate) fn new(folder: PathBuf) -> Self {
        Self { folder, extra_options: String::new() }
    }

    /// The same overlay, with an SELinux label for all of its files.
    pub(crate) fn labelled(self, labels: Option<&crate::selinux::Labels>) -> Self {
        Self {
            extra_options: labels.map(|labels| labels.mount_option()).unwrap_or_default(),
            ..self
        }
    }

    /// The mount point of the merged root file system.
    pub(crate) fn merged(&self) -> PathBuf {
        self.folder.join("merged")
    }

    /// The layer that the container writes to.
    pub(crate) fn upper(&self) -> PathBuf {
        self.folder.join("upper")
    }

    /// The working folder that overlayfs needs.
    pub(crate) fn work(&self) -> PathBuf {
        self.folder.join("work")
    }

    /// Creates the folders.
    pub(crate) fn create(&self) -> Result<()> {
        for folder in [self.upper(), self.work(), self.merged()] {
            fs::create_dir_all(&folder).map_err(io_error(folder.display()))?;
        }
        Ok(())
    }

    /// Mounts the image's layers (top first) below the container's own. Does nothing if they are mounted already.
    pub(crate) fn mount(&self, layers: &[PathBuf]) -> Result<PathBuf> {
        let merged = self.merged();
        if is_mount_point(&merged).map_err(io_error(merged.display()))? {
            return Ok(merged);
        }
        let options = self.options(layers);
        let mounted = if options.len() <= OPTIONS_BYTES_MAX {
            let kind = Some("overlay");
            mount(kind, &merged, kind, MsFlags::empty(), Some(options.as_str())).map_err(Into::into)
        } else {
            let layers: io::Result<Vec<File>> = layers.iter().map(File::open).collect();
            let folders = [self.upper(), self.work(), merged.clone()];
            layers.and_then(|layers| mount_open_layers(&layers, &folders, &self.extra_options))
        };
        mounted.map_err(io_error(format_args!("mounting {}", merged.display())))?;
        Ok(merged)
    }

    /// Unmounts the root file system. Does nothing if it is not mounted.
    pub(crate) fn unmount(&self) -> Result<()> {
        match umount2(&self.merged(), MntFlags::MNT_DETACH) {
            Ok(()) | Err(Errno::EINVAL | Errno::ENOENT) => Ok(()),
            Err(e) => Err(io_error(format_args!("unmounting {}", self.folder.display()))(e.into())),
        }
    }

    /// Unmounts the overlay and removes its folders.
    pub(crate) fn remove(&self) -> Result<()> {
        self.unmount()?;
        match remove_tree(&self.folder) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => {
                Err(io_error(self.folder.display())(e))
            }
            _ => Ok(()),
        }
    }

    fn options(&self, layers: &[PathBuf]) -> String {
        // An image without layers still needs one lower folder.
        let own = [self.folder.clone()];
        let layers = if layers.is_empty() { &own[..] } else { layers };
        let lower: Vec<String> = layers.iter().map(|l| escape(l)).collect();
        let (upper, work) = (escape(&self.upper()), escape(&self.work()));
        format!(
            "lowerdir={},upperdir={upper},workdir={work}{}",
            lower.join(":"),
            self.extra_options
        )
    }
}

/// Mounts an overlay of open `layers`, top first, with the upper folder, the work folder and the mount point in
/// `folders`. `more` is appended to the options.
///
/// The options must fit in a page. So a thread with a working directory of its own names the folders by their
/// descriptors.
pub(crate) fn mount_open_layers(
    layers: &[File],
    folders: &[PathBuf; 3],
    more: &str,
) -> io::Result<()> {
    let [upper, work, point] = folders.each_ref().map(File::open);
    let (upper, work, point) = (upper?, work?, point?);
    let number = |folder: &File| folder.as_raw_fd().to_string();
    let lower = layers.iter().map(number).collect::<Vec<_>>().join(":");
    let options =
        format!("lowerdir={lower},upperdir={},workdir={}{more}", number(&upper), number(&work));
    if options.len() > OPTIONS_BYTES_MAX {
        return Err(io::Error::other(format!("the image has too many layers: {}", layers.len())));
    }
    let attempt = || {
        nix::sched::unshare(nix::sched::CloneFlags::CLONE_FS)?;
        nix::unistd::chdir("/proc/self/fd")?;
        let kind = Some("overlay");
        mount(kind, number(&point).as_str(), kind, MsFlags::empty(), Some(options.as_str()))
    };
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, attempt)?;
        Ok(thread.join().map_err(|_| io::Error::other("the thread has panicked"))??)
    })
}

/// Escapes the separators of overlay's mount options, colon and comma, which a path may contain.
pub(crate) fn escape(path: &Path) -> String {
    let text = path.to_string_lossy();
    text.replace('\\', "\\\\").replace(':', "\\:").replace(',', "\\,")
}

/// Whether something is mounted on a folder.
pub(crate) fn is_mount_point(path: &Path) -> io::Result<bool> {
    use std::os::unix::fs::MetadataExt;
    let parent = path.parent().unwrap_or(path);
    Ok(fs::metadata(path)?.dev() != fs::metadata(parent)?.dev())
}

/// Opens a path as if `root` were the root.
pub(crate) fn open_in_root(root: &OwnedFd, path: &Path, flags: OFlag) -> io::Result<OwnedFd> {
    open_resolved(root, path, flags, ResolveFlag::RESOLVE_IN_ROOT)
}

/// Opens a path below `root`. `resolve` says what happens to a path that leads out of it.
pub(crate) fn open_resolved(
    root: &OwnedFd,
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
pub(crate) fn through_proc(file: &impl AsRawFd) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

/// A container's root, in which paths resolve as they do for the container.
pub(crate) struct Root {
    folder: OwnedFd,
}

impl Root {
    /// Opens the root.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        Ok(Self { folder: File::open(path)?.into() })
    }

    /// Opens a path in the root.
    pub(crate) fn open_in(&self, path: &Path, flags: OFlag) -> io::Result<OwnedFd> {
        let inside = path.strip_prefix("/").unwrap_or(path);
        let inside = if inside.as_os_str().is_empty() { Path::new(".") } else { inside };
        open_in_root(&self.folder, inside, flags)
    }

    /// The target of a symbolic link; `None` if the path does not exist or is not a link.
    pub(crate) fn read_link(&self, path: &Path) -> io::Result<Option<PathBuf>> {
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
    pub(crate) fn read_text(&self, path: &Path) -> io::Result<String> {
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
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Whether the path exists and is not a folder.
    pub(crate) fn is_file(&self, path: &Path) -> bool {
        let found = self.open_in(path, OFlag::O_PATH).map(File::from);
        found.and_then(|file| file.metadata()).is_ok_and(|metadata| !metadata.is_dir())
    }

    /// Removes a file or a link.
    pub(crate) fn remove_file(&self, path: &Path) -> io::Result<()> {
        let (parent, name) = path.parent().zip(path.file_name()).ok_or(Errno::EISDIR)?;
        let folder = self.open_in(parent, OFlag::O_PATH | OFlag::O_DIRECTORY)?;
        Ok(unlinkat(&folder, name, UnlinkatFlags::NoRemoveDir)?)
    }

    /// Creates a folder and its missing parents.
    pub(crate) fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut made = PathBuf::from("/");
        for component in path.components() {
            let Component::Normal(name) = component else { continue };
            let parent = self.open_in(&made, OFlag::O_PATH | OFlag::O_DIRECTORY)?;
            made.push(name);
            if self.open_in(&made, OFlag::O_PATH).is_ok() {
                continue;
            }
            match mkdirat(parent.as_fd(), Path::new(name), Mode::from_bits_truncate(0o755)) {
                // The folder belongs to root even if this process has switched to the container's user.
                Ok(()) => {
                    let (root, flags) =
                        ((Uid::from_raw(0), Gid::from_raw(0)), AtFlags::AT_SYMLINK_NOFOLLOW);
                    fchownat(parent.as_fd(), Path::new(name), Some(root.0), Some(root.1), flags)?;
                }
                Err(Errno::EEXIST) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}
