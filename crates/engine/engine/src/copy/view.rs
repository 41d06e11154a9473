//! A container's root with its volumes and binds, in a mount namespace that belongs to one thread.
//!
//! The kernel removes these mounts with the thread, however the daemon ends. It also enforces which of them are
//! read-only, and keeps mount points from being replaced. Besides the container, the namespace has only `/proc`, so a
//! long copy keeps no other file system of the host busy. Mirrors moby's `daemon/containerfs_linux.go`.

use std::fs::{self, File};
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{OFlag, open};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::stat::{Mode, SFlag, mknodat, umask};
use nix::sys::statvfs::{FsFlags, fstatvfs};
use nix::unistd::{chdir, pivot_root};
use swarm_base::error::{Error, Result, io as io_error};
use swarm_files::mount_tree::MountTree;
use swarm_files::root::{Root, through_proc};

use crate::mounts::destination::Destinations;
use crate::mounts::subpath;

/// Where the container's root is, relative to the thread's working directory, which becomes the namespace's root.
pub(super) const ROOT: &str = "container";

/// What a view consists of.
pub(super) struct Layout {
    pub(super) root: PathBuf,
    pub(super) read_only: bool,
    /// A directory that the view does not need. The namespace's root is put together on top of it.
    pub(super) stage: PathBuf,
    pub(super) mounts: Vec<Mount>,
}

/// A path of the host in the container.
pub(super) struct Mount {
    pub(super) source: PathBuf,
    /// The part of a volume, if the container does not get all of it.
    pub(super) subpath: Option<PathBuf>,
    pub(super) destination: PathBuf,
    pub(super) recursive: bool,
    pub(super) read_only: bool,
    /// Whether a read-only mount makes those below it read-only too.
    pub(super) read_only_below: bool,
}

/// The container's files, as the current thread sees them.
pub(super) struct MountView {
    root: Root,
    /// The mount points, without links.
    destinations: Vec<PathBuf>,
}

impl Layout {
    /// Opens a mount's source. If it lies within another, writable mount, the container could have replaced it with a
    /// link to any path of the host, so it must not lead out of that mount.
    fn open_source(&self, mount: &Mount) -> io::Result<OwnedFd> {
        if let Some(part) = &mount.subpath {
            return subpath::open(&mount.source, part).map_err(io::Error::other);
        }
        let source = open(&mount.source, OFlag::O_PATH | OFlag::O_CLOEXEC, Mode::empty())?;
        let writable =
            self.mounts.iter().filter(|other| !other.read_only).map(|other| &other.source);
        let above =
            writable.filter(|other| mount.source.starts_with(other) && mount.source != **other);
        if let Some(outer) = above.min()
            && !fs::read_link(through_proc(&source))?.starts_with(outer.canonicalize()?)
        {
            let source = mount.source.display();
            let outer = outer.display();
            return Err(io::Error::other(format!(
                "{source} leads out of {outer}, which the container can change"
            )));
        }
        Ok(source)
    }
}

impl MountView {
    /// Moves the current thread into a new view, for the rest of its life.
    pub(super) fn enter(layout: &Layout) -> Result<Self> {
        let failed = || io_error("opening the container's file system");
        let mut view = Self { root: stage(layout).map_err(failed())?, destinations: Vec::new() };
        for (index, mount) in layout.mounts.iter().enumerate() {
            let added = layout.open_source(mount).and_then(|source| {
                view.add(mount, &through_proc(&source), Path::new(&index.to_string()))
            });
            added.map_err(io_error(format!("mounting {}", mount.destination.display())))?;
        }
        if layout.read_only {
            make_read_only(Path::new(ROOT)).map_err(failed())?;
        }
        let left = pivot_root(".", ".").and_then(|()| umount2(".", MntFlags::MNT_DETACH));
        left.map_err(|error| failed()(error.into()))?;
        Ok(view)
    }

    pub(super) fn root(&self) -> &Root {
        &self.root
    }

    /// Checks that an archive can be unpacked into `directory`, a path without links.
    pub(super) fn check_writable(&self, directory: &Path) -> Result<()> {
        if self.root.is_file(directory) {
            return Err(Error::invalid("extraction point is not a directory"));
        }
        let status = self.root.open_in(directory, OFlag::O_PATH).and_then(|fd| Ok(fstatvfs(&fd)?));
        if !status.map_err(io_error(directory.display()))?.flags().contains(FsFlags::ST_RDONLY) {
            return Ok(());
        }
        Err(Error::invalid(if self.destinations.iter().any(|at| directory.starts_with(at)) {
            "mounted volume is marked read-only"
        } else {
            "container rootfs is marked read-only"
        }))
    }

    /// Prepares a mount at `staged`, where the container can't interfere, and then moves it into place.
    fn add(&mut self, mount: &Mount, source: &Path, staged: &Path) -> io::Result<()> {
        bind(source, staged, mount.recursive)?;
        match (mount.read_only, mount.read_only_below) {
            (true, true) => make_tree_read_only(staged)?,
            (true, false) => make_read_only(staged)?,
            (false, _) => {}
        }
        let destination = Destinations::new(&self.root).resolve(&mount.destination)?;
        if staged.is_dir() {
            self.root.create_dir_all(&destination)?
        } else {
            self.create_file(&destination)?
        }
        let point = self.root.open_in(&destination, OFlag::O_PATH)?;
        change(Some(staged), &through_proc(&point), MsFlags::MS_MOVE)?;
        self.destinations.push(destination);
        Ok(())
    }

    fn create_file(&self, path: &Path) -> io::Result<()> {
        let (parent, name) = path.parent().zip(path.file_name()).ok_or(Errno::EISDIR)?;
        self.root.create_dir_all(parent)?;
        let parent = self.root.open_in(parent, OFlag::O_PATH)?;
        match mknodat(&parent, name, SFlag::S_IFREG, Mode::from_bits_truncate(0o755), 0) {
            Ok(()) | Err(Errno::EEXIST) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

impl Drop for MountView {
    fn drop(&mut self) {
        // The thread ends a moment after it has reported its result, when the overlay may be mounted again already.
        let _ = umount2(ROOT, MntFlags::MNT_DETACH);
    }
}

/// Creates the namespace, and enters its future root.
fn stage(layout: &Layout) -> io::Result<Root> {
    // With the namespace, the thread gets its own root, working directory and umask.
    unshare(CloneFlags::CLONE_NEWNS)?;
    umask(Mode::from_bits_truncate(0o022));
    change(None, Path::new("/"), MsFlags::MS_REC | MsFlags::MS_PRIVATE)?;
    mount(Some("tmpfs"), &layout.stage, Some("tmpfs"), MsFlags::empty(), Some("mode=700"))?;
    // A bind of the host's root must not contain the stage.
    change(None, &layout.stage, MsFlags::MS_UNBINDABLE)?;
    chdir(&layout.stage)?;
    bind(Path::new("/proc"), Path::new("proc"), true)?;
    bind(&layout.root, Path::new(ROOT), false)?;
    Root::open(Path::new(ROOT))
}

/// Creates the mount point `target`, and binds `source` there.
fn bind(source: &Path, target: &Path, recursive: bool) -> io::Result<()> {
    if source.is_dir() {
        fs::create_dir(target)?
    } else {
        drop(File::create(target)?)
    }
    let mut flags = MsFlags::MS_BIND;
    flags.set(MsFlags::MS_REC, recursive);
    change(Some(source), target, flags)
}

fn make_read_only(target: &Path) -> io::Result<()> {
    change(None, target, MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY)
}

fn make_tree_read_only(target: &Path) -> io::Result<()> {
    MountTree::at(target)?.restrict(MsFlags::MS_RDONLY | MsFlags::MS_REC)
}

fn change(source: Option<&Path>, target: &Path, flags: MsFlags) -> io::Result<()> {
    Ok(mount(source, target, None::<&str>, flags, None::<&str>)?)
}
