//! Copy-up: fills a new, empty volume with what the image has at the mount point.
//!
//! The path is resolved with the container's root as root (`openat2`, RESOLVE_IN_ROOT), so that a symlink in the image
//! can't bring files of the host into the volume. Another container may use the volume meanwhile, so no link in it is
//! followed.

use std::fs::{self, File, Metadata};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{
    FileTypeExt, MetadataExt, OpenOptionsExt, PermissionsExt, lchown, symlink,
};
use std::path::{Path, PathBuf};

use nix::fcntl::{AT_FDCWD, OFlag, OpenHow, ResolveFlag, open, openat2};
use nix::sys::stat::{Mode, SFlag, UtimensatFlags, mknod, utimensat};
use nix::sys::time::TimeSpec;
use nix::unistd::{Whence, lseek};
use swarm_archive::layer::copy_xattrs;
use swarm_base::error::{Result, io as io_error};
use swarm_files::root::through_proc;

use super::store::VolumeStore;

impl VolumeStore {
    /// Fills an empty volume from directory `inside` of a root file system. Does nothing if the volume has content or
    /// the directory does not exist.
    pub fn copy_up(&self, name: &str, rootfs: &Path, inside: &Path) -> Result<()> {
        self.copy_up_into(name, &self.data(name), rootfs, inside)
    }

    /// Like [`copy_up`](Self::copy_up), for `target`: the volume's directory or a subpath, which may be a file.
    pub(crate) fn copy_up_into(
        &self,
        name: &str,
        target: &Path,
        rootfs: &Path,
        inside: &Path,
    ) -> Result<()> {
        self.prepare(name, || {
            copy_into_empty(rootfs, inside, target).map_err(io_error(format!("fill volume {name}")))
        })
    }
}

pub(super) fn copy_into_empty(rootfs: &Path, inside: &Path, target: &Path) -> io::Result<()> {
    if !target.is_dir() || fs::read_dir(target)?.next().is_some() {
        return Ok(());
    }
    let flags = OFlag::O_DIRECTORY | OFlag::O_CLOEXEC;
    let root = open(rootfs, flags | OFlag::O_PATH, Mode::empty())?;
    let how = OpenHow::new()
        .flags(flags)
        .resolve(ResolveFlag::RESOLVE_IN_ROOT | ResolveFlag::RESOLVE_NO_MAGICLINKS);
    let source = match openat2(&root, inside, how) {
        Ok(source) => source,
        Err(nix::Error::ENOENT | nix::Error::ENOTDIR) => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    copy_directory(itself(&source), File::open(target)?)
}

/// A path to an open directory. The dot makes even those calls reach it that follow no link.
fn itself(directory: &impl AsRawFd) -> PathBuf {
    through_proc(directory).join(".")
}

/// Opens a file or a link itself, only to name it.
fn open_entry(path: &Path) -> io::Result<File> {
    File::options().read(true).custom_flags(libc::O_PATH | libc::O_NOFOLLOW).open(path)
}

/// Copies a directory's content and attributes to an existing directory. The kernel's path length limits the depth.
fn copy_directory(from: PathBuf, to: File) -> io::Result<()> {
    let mut levels = vec![(fs::read_dir(&from)?, from, to)];
    while let Some((entries, from, directory)) = levels.last_mut() {
        let Some(entry) = entries.next().transpose()? else {
            copy_attributes(from, &itself(directory))?;
            levels.pop();
            continue;
        };
        let from = entry.path();
        let to = through_proc(directory).join(entry.file_name());
        if entry.file_type()?.is_dir() {
            fs::create_dir(&to)?;
            levels.push((fs::read_dir(&from)?, from, open_entry(&to)?));
        } else {
            copy_file(&from, &to, &entry.metadata()?)?;
        }
    }
    Ok(())
}

/// Copies anything but a directory. A socket is left out.
fn copy_file(from: &Path, to: &Path, status: &Metadata) -> io::Result<()> {
    if status.is_symlink() {
        symlink(fs::read_link(from)?, to)?;
    } else if status.is_file() {
        copy_content(&File::open(from)?, &File::create_new(to)?)?;
    } else if !status.file_type().is_socket() {
        let kind = SFlag::from_bits_truncate(status.mode() & SFlag::S_IFMT.bits());
        mknod(to, kind, Mode::from_bits_truncate(0o600), status.rdev())?;
    } else {
        return Ok(());
    }
    copy_attributes(from, to)
}

/// Copies everything but holes, since a file of terabytes may occupy only a few blocks.
pub fn copy_content(mut from: &File, mut to: &File) -> io::Result<()> {
    let length = from.metadata()?.len();
    let mut at = 0;
    while let Some(start) = next(from, at, Whence::SeekData)? {
        at = next(from, start, Whence::SeekHole)?.unwrap_or(length);
        from.seek(SeekFrom::Start(start))?;
        to.seek(SeekFrom::Start(start))?;
        io::copy(&mut from.take(at - start), &mut to)?;
    }
    to.set_len(length)
}

/// Returns where the next data or hole begins; `None` after the last data.
fn next(file: &File, at: u64, what: Whence) -> io::Result<Option<u64>> {
    let at = i64::try_from(at).map_err(io::Error::other)?;
    match lseek(file, at, what) {
        Ok(found) => u64::try_from(found).map(Some).map_err(io::Error::other),
        Err(nix::Error::ENXIO) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Gives `to` the attributes of `from`, such as its owner and its mode.
pub fn copy_attributes(from: &Path, to: &Path) -> io::Result<()> {
    let status = fs::symlink_metadata(from)?;
    lchown(to, Some(status.uid()), Some(status.gid()))?;
    if !status.is_symlink() {
        let mode = fs::Permissions::from_mode(status.mode() & 0o7777);
        fs::set_permissions(through_proc(&open_entry(to)?), mode)?;
    }
    copy_xattrs(from, to)?;
    let times = [
        TimeSpec::new(status.atime(), status.atime_nsec()),
        TimeSpec::new(status.mtime(), status.mtime_nsec()),
    ];
    Ok(utimensat(AT_FDCWD, to, &times[0], &times[1], UtimensatFlags::NoFollowSymlink)?)
}
