//! Makes a directory equal to a sender's list, and keeps the files that have not changed.
//!
//! The sender is not trusted. An entry's parent must be a directory that this list has made, and names must ascend, so
//! no entry replaces an earlier one. Therefore no path leads through a link, and nothing is written outside the copy.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{AtFlags, OFlag, openat};
use nix::sys::stat::{
    FchmodatFlags, FileStat, Mode, SFlag, UtimensatFlags, fchmod, fchmodat, fstatat, futimens,
    makedev, mkdirat, mknodat, utimensat,
};
use nix::sys::time::TimeSpec;
use nix::unistd::{UnlinkatFlags, symlinkat, unlinkat};
use rustix::fs::{XattrFlags, fsetxattr};

use super::backlog::Backlog;
use super::{CAPABILITY, NANOS_PER_SECOND, Packet, Stat};

/// Even in a large context, this many files of at most this size are compared if they look unchanged. The plugin names
/// a directory by its last component only, and a checkout gives many files the same time, so `staging/app/env` can pass
/// for `prod/app/env`.
const REFETCHED_MAX: usize = 1000;
const REFETCHED_BYTES_MAX: i64 = 16 << 10;

/// What the copy needs of a listed entry.
pub(super) enum Need {
    Nothing,
    /// The content of a file: the copy lacks it, or has a file that must be compared with it.
    Content,
    /// The copy has a file with the same size, mode and time. Only the content could show a change.
    Proof,
}

/// The copy of a directory while it is updated.
pub(super) struct Mirror {
    path: PathBuf,
    root: File,
    /// The directories that further entries may be in, from the root down.
    open: Vec<Directory>,
    hasher: RandomState,
    refetched: usize,
    /// Hard links are made once their targets have arrived.
    links: Backlog,
    /// Directories get their times last, since each new entry changes them.
    directories: Backlog,
}

struct Directory {
    path: Vec<u8>,
    last_name: Vec<u8>,
    /// The hashes of the listed names; `None` in a new directory, which has nothing to keep or remove.
    listed: Option<Vec<u64>>,
}

impl Mirror {
    /// Waits until a cancelled transfer into the same directory has made its last change.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let path = path.canonicalize()?;
        let root = File::open(&path)?;
        root.lock()?;
        let is_empty = fs::read_dir(&path)?.next().is_none();
        Ok(Self {
            root,
            open: vec![Directory::new(Vec::new(), !is_empty)],
            hasher: RandomState::new(),
            refetched: 0,
            links: Backlog::new(&path),
            directories: Backlog::new(&path),
            path,
        })
    }

    /// Takes the next entry of the list.
    pub(super) fn add(&mut self, stat: &Stat) -> io::Result<Need> {
        let path = stat.path.as_slice();
        let old = if self.enter(path)? {
            match fstatat(&self.root, path, AtFlags::AT_SYMLINK_NOFOLLOW) {
                Err(Errno::ENOENT) => None,
                found => Some(found?),
            }
        } else {
            None
        };
        let file_type = stat.file_type();
        let is_hard_link = file_type == SFlag::S_IFREG && !stat.link.is_empty();
        let is_kept = old.is_some_and(|old| {
            SFlag::from_bits_truncate(old.st_mode) == file_type
                && (file_type == SFlag::S_IFDIR || is_hard_link || looks_unchanged(&old, stat))
        });
        // A file is never changed in place, since it may have other hard links.
        if old.is_some() && !is_kept {
            remove(&self.resolve(path))?;
        }
        let later = || Packet { stat: Some(stat.clone()), ..Packet::default() };
        match file_type {
            SFlag::S_IFDIR => {
                if !is_kept {
                    mkdirat(&self.root, path, Mode::S_IRWXU)?;
                }
                if !old.is_some_and(|old| is_kept && has_same_access(&old, stat)) {
                    self.set_access(stat)?;
                }
                self.directories.push(&later())?;
                self.open.push(Directory::new(stat.path.clone(), is_kept));
            }
            _ if is_hard_link => self.links.push(&later())?,
            _ if is_kept && stat.size == 0 => {}
            _ if is_kept && !self.is_suspect(stat) => return Ok(Need::Proof),
            SFlag::S_IFREG => return Ok(Need::Content),
            _ => {
                if file_type == SFlag::S_IFLNK {
                    symlinkat(stat.link.as_slice(), &self.root, path)?;
                } else {
                    let device = makedev(stat.major.cast_unsigned(), stat.minor.cast_unsigned());
                    mknodat(&self.root, path, file_type, Mode::empty(), device)?;
                }
                self.set_access(stat)?;
                self.set_time(stat)?;
            }
        }
        Ok(Need::Nothing)
    }

    /// Opens a file that [`add`](Self::add) has kept.
    pub(super) fn open_kept(&self, stat: &Stat) -> io::Result<File> {
        let flags = OFlag::O_RDONLY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        Ok(openat(&self.root, stat.path.as_slice(), flags, Mode::empty())?.into())
    }

    /// Creates a new file in the place of a kept one.
    pub(super) fn replace(&self, stat: &Stat) -> io::Result<File> {
        unlinkat(&self.root, stat.path.as_slice(), UnlinkatFlags::NoRemoveDir)?;
        self.create(stat)
    }

    /// Creates a file that [`add`](Self::add) has asked for. This fails if the copy has kept one.
    pub(super) fn create(&self, stat: &Stat) -> io::Result<File> {
        let flags = OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_CLOEXEC;
        Ok(openat(&self.root, stat.path.as_slice(), flags, Mode::S_IRUSR | Mode::S_IWUSR)?.into())
    }

    /// Ends the list, and removes what it did not have.
    pub(super) fn end_list(&mut self) -> io::Result<()> {
        while let Some(directory) = self.open.pop() {
            self.remove_unlisted(directory)?;
        }
        Ok(())
    }

    /// Completes the copy after the last file.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        while let Some(stat) = self.links.pop()?.and_then(|packet| packet.stat) {
            self.link(&stat).map_err(about(&stat.path))?;
        }
        while let Some(stat) = self.directories.pop()?.and_then(|packet| packet.stat) {
            self.set_time(&stat).map_err(about(&stat.path))?;
        }
        Ok(())
    }

    /// Whether a file that looks unchanged is compared however large the context is.
    fn is_suspect(&mut self, stat: &Stat) -> bool {
        // Archives and reproducible builds stamp files with whole seconds, so such a time says nothing.
        if modified(stat).tv_nsec() == 0 {
            return true;
        }
        let is_wanted =
            (1..=REFETCHED_BYTES_MAX).contains(&stat.size) && self.refetched < REFETCHED_MAX;
        self.refetched += usize::from(is_wanted);
        is_wanted
    }

    /// Checks that a path may come next. Returns whether its directory was there before.
    fn enter(&mut self, path: &[u8]) -> io::Result<bool> {
        if !is_clean(path) {
            return Err(io::Error::other("invalid path"));
        }
        let (parent, name) = match path.iter().rposition(|byte| *byte == b'/') {
            Some(slash) => (&path[..slash], &path[slash + 1..]),
            None => (&path[..0], path),
        };
        let depth = self.open.iter().rposition(|directory| directory.path == parent);
        let depth = depth.filter(|depth| self.open[*depth].last_name.as_slice() < name);
        let depth = depth.ok_or_else(|| io::Error::other("out of order, or not in a folder"))?;
        for directory in self.open.split_off(depth + 1) {
            self.remove_unlisted(directory)?;
        }
        let directory = &mut self.open[depth];
        name.clone_into(&mut directory.last_name);
        if let Some(listed) = &mut directory.listed {
            listed.push(self.hasher.hash_one(name));
        }
        Ok(directory.listed.is_some())
    }

    fn remove_unlisted(&self, directory: Directory) -> io::Result<()> {
        let Some(mut listed) = directory.listed else { return Ok(()) };
        listed.sort_unstable();
        for entry in fs::read_dir(self.resolve(&directory.path))? {
            let entry = entry?;
            if listed.binary_search(&self.hasher.hash_one(entry.file_name().as_bytes())).is_err() {
                remove(&entry.path())?;
            }
        }
        Ok(())
    }

    fn link(&self, stat: &Stat) -> io::Result<()> {
        let path = self.resolve(&stat.path);
        let target = self.resolve(&stat.link);
        let is_inside =
            is_clean(&stat.link) && target.canonicalize().is_ok_and(|real| real == target);
        let found = is_inside.then(|| target.symlink_metadata()).transpose()?;
        let Some(found) = found.filter(fs::Metadata::is_file) else {
            return Err(io::Error::other("invalid target of a hard link"));
        };
        match path.symlink_metadata() {
            Ok(old) if old.ino() == found.ino() => return Ok(()),
            Ok(_) => fs::remove_file(&path)?,
            Err(_) => {}
        }
        fs::hard_link(target, path)
    }

    fn set_access(&self, stat: &Stat) -> io::Result<()> {
        std::os::unix::fs::lchown(self.resolve(&stat.path), Some(stat.uid), Some(stat.gid))?;
        if stat.file_type() != SFlag::S_IFLNK {
            let mode = Mode::from_bits_truncate(stat.permissions());
            fchmodat(&self.root, stat.path.as_slice(), mode, FchmodatFlags::FollowSymlink)?;
        }
        Ok(())
    }

    fn set_time(&self, stat: &Stat) -> io::Result<()> {
        let path = stat.path.as_slice();
        let time = modified(stat);
        Ok(utimensat(&self.root, path, &time, &time, UtimensatFlags::NoFollowSymlink)?)
    }

    fn resolve(&self, path: &[u8]) -> PathBuf {
        self.path.join(OsStr::from_bytes(path))
    }
}

impl Directory {
    fn new(path: Vec<u8>, is_old: bool) -> Self {
        Self { path, last_name: Vec::new(), listed: is_old.then(Vec::new) }
    }
}

/// Completes a file after its content. The time comes last, so that a half-written file is never kept.
pub(super) fn complete(file: &File, stat: &Stat, digest: &[u8; 32]) -> io::Result<()> {
    // A change of the owner clears setuid bits and capabilities.
    std::os::unix::fs::fchown(file, Some(stat.uid), Some(stat.gid))?;
    fchmod(file, Mode::from_bits_truncate(stat.permissions()))?;
    if let Some(value) = stat.attributes.get(CAPABILITY) {
        fsetxattr(file, CAPABILITY, value, XattrFlags::empty())?;
    }
    swarm_builder::remember_digest(file, digest);
    Ok(futimens(file, &modified(stat), &modified(stat))?)
}

/// Puts a path in front of an error.
pub(super) fn about(path: &[u8]) -> impl FnOnce(io::Error) -> io::Error + '_ {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", String::from_utf8_lossy(path)))
}

fn is_clean(path: &[u8]) -> bool {
    path.split(|byte| *byte == b'/').all(|name| !matches!(name, b"" | b"." | b".."))
}

/// Setting a capability does not change the time, so a file that has one never looks unchanged.
fn looks_unchanged(old: &FileStat, stat: &Stat) -> bool {
    stat.file_type() == SFlag::S_IFREG
        && TimeSpec::new(old.st_mtime, old.st_mtime_nsec) == modified(stat)
        && old.st_size == stat.size
        && has_same_access(old, stat)
        && !stat.attributes.contains_key(CAPABILITY)
}

fn has_same_access(old: &FileStat, stat: &Stat) -> bool {
    (old.st_mode & 0o7777, old.st_uid, old.st_gid) == (stat.permissions(), stat.uid, stat.gid)
}

fn modified(stat: &Stat) -> TimeSpec {
    let nanos = stat.modified_nanos;
    TimeSpec::new(nanos.div_euclid(NANOS_PER_SECOND), nanos.rem_euclid(NANOS_PER_SECOND))
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::IsADirectory => fs::remove_dir_all(path),
        removed => removed,
    }
}
