//! Creates the copies of files, with their attributes. Targets are paths in the root without links above them.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::{self, File, FileTimes, Metadata, Permissions};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt, fchown, lchown, symlink};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::AT_FDCWD;
use nix::sys::stat::{SFlag, UtimensatFlags, mknod, utimensat};
use nix::sys::time::TimeSpec;
use rustix::fs::{XattrFlags, lsetxattr};
use swarm_archive::layer::start_writeback;
use swarm_dockerfile::{Mode, Patterns};
use swarm_engine::build::copy_content;
use tokio_util::sync::CancellationToken;

use crate::tree::digest::{Attributes, check};
use crate::tree::walk::{Visit, walk};
use crate::tree::{resolve, status};

/// The mode of directories that a copy needs but does not bring.
const DIRECTORY_MODE: u32 = 0o755;
/// A new directory inherits this bit from its parent, and the parent's group with it.
const SET_GROUP_ID: u32 = 0o2000;
/// A mode without this bit is meant for files, since it would lock even the owner out of a directory.
const OWNER_MAY_SEARCH: u32 = 0o100;
/// The disk writes files of this size while the next ones are copied. It writes smaller ones faster all together.
const WRITEBACK_BYTES_MIN: u64 = 256 * 1024;
/// How many files with several names are remembered. Further ones are copied for each name.
const LINKS_MAX: usize = 100_000;

/// One copy.
pub(super) struct Writer<'a> {
    root: &'a Path,
    owner: Option<(u32, u32)>,
    mode: Option<Mode>,
    /// The copies of files with several names, by device and inode.
    links: HashMap<(u64, u64), PathBuf>,
    attributes: Attributes,
    cancel: CancellationToken,
}

impl<'a> Writer<'a> {
    pub(super) fn new(
        root: &'a Path,
        owner: Option<(u32, u32)>,
        mode: Option<Mode>,
        cancel: &CancellationToken,
    ) -> Self {
        let links = HashMap::new();
        let attributes = Attributes::new();
        Self { root, owner, mode, links, attributes, cancel: cancel.clone() }
    }

    /// Creates the directories of a path that are missing. `--chmod` does not apply to them.
    pub(super) fn create_directories(&self, target: &Path) -> io::Result<()> {
        let mut path = self.root.to_owned();
        for name in target {
            path.push(name);
            match status(&path)? {
                Some(status) if status.is_dir() => continue,
                Some(_) => return Err(Errno::ENOTDIR.into()),
                None => fs::create_dir(&path)?,
            }
            let inherited = fs::symlink_metadata(&path)?;
            let inherited_bit = inherited.mode() & SET_GROUP_ID;
            let default_group = if inherited_bit == 0 { 0 } else { inherited.gid() };
            let (uid, gid) = self.owner.unwrap_or((0, default_group));
            lchown(&path, Some(uid), Some(gid))?;
            fs::set_permissions(&path, Permissions::from_mode(DIRECTORY_MODE | inherited_bit))?;
        }
        Ok(())
    }

    /// Creates the directory that takes the content of a copied one, unless it exists. It stands for the copied
    /// directory, so it gets an octal mode that suits directories.
    pub(super) fn create_destination(&self, target: &Path) -> io::Result<()> {
        let path = self.root.join(target);
        let is_new = status(&path)?.is_none();
        self.create_directories(target)?;
        let octal = self.mode.as_ref().filter(|mode| mode.is_octal());
        match octal.map(|mode| mode.apply(DIRECTORY_MODE, true)) {
            Some(mode) if is_new && mode & OWNER_MAY_SEARCH != 0 => {
                fs::set_permissions(&path, Permissions::from_mode(mode))
            }
            _ => Ok(()),
        }
    }

    /// Creates a directory that `--parents` keeps above a source, unless it exists. Returns its path without links.
    pub(super) fn copy_parent(&mut self, source: &Path, target: &Path) -> io::Result<PathBuf> {
        let (real, is_new) = self.begin_directory(target)?;
        if is_new {
            let status = fs::symlink_metadata(source)?;
            self.end_directory(source, &status, &real)?;
            if self.permissions(status.mode(), true).mode() & OWNER_MAY_SEARCH == 0 {
                fs::set_permissions(self.root.join(&real), status.permissions())?;
            }
        }
        Ok(real)
    }

    /// Copies what is in `source` into the directory `target`.
    pub(super) fn copy_content(
        &mut self,
        source: &Path,
        target: &Path,
        exclude: &Patterns,
    ) -> Result<(), (PathBuf, io::Error)> {
        self.links.clear();
        // Each open directory, and whether a link has led to it.
        let mut directories: Vec<(PathBuf, bool)> = Vec::new();
        walk(source, exclude, |visit| {
            match visit {
                Visit::Entry(name, status) => {
                    let directory =
                        directories.last().map_or(target, |(directory, _)| directory.as_path());
                    let target = directory.join(name.file_name().unwrap_or_default());
                    if status.is_dir() {
                        let (real, _) = self.begin_directory(&target)?;
                        let is_behind_link = real != target;
                        directories.push((real, is_behind_link));
                    } else {
                        self.copy_entry(&source.join(name), status, &target)?;
                    }
                }
                Visit::End(name, status) => {
                    // The copy only passes through a directory behind a link, so that one keeps its mode and owner.
                    if let Some((target, false)) = directories.pop() {
                        self.end_directory(&source.join(name), status, &target)?;
                    }
                }
            }
            Ok(())
        })
    }

    /// Copies a single file that is not a directory.
    pub(super) fn copy_file(
        &mut self,
        source: &Path,
        status: &Metadata,
        target: &Path,
    ) -> io::Result<()> {
        self.links.clear();
        self.copy_entry(source, status, target)
    }

    /// Creates a directory unless it exists. A link to a directory is followed, as systems with a merged `/usr` need.
    /// Returns the directory's own path, and whether it is new.
    pub(super) fn begin_directory(&self, target: &Path) -> io::Result<(PathBuf, bool)> {
        check(&self.cancel)?;
        match fs::create_dir(self.root.join(target)) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            created => return created.map(|()| (target.to_owned(), true)),
        }
        let real = resolve(self.root, target)?;
        match status(&self.root.join(&real))? {
            Some(status) if status.is_dir() => Ok((real, false)),
            _ => Err(io::Error::other(format!(
                "cannot copy to non-directory: /{}",
                target.display()
            ))),
        }
    }

    /// Gives a directory the attributes of `source`.
    pub(super) fn end_directory(
        &mut self,
        source: &Path,
        status: &Metadata,
        target: &Path,
    ) -> io::Result<()> {
        self.set_attributes(source, status, &self.root.join(target))
    }

    fn copy_entry(&mut self, source: &Path, status: &Metadata, target: &Path) -> io::Result<()> {
        check(&self.cancel)?;
        if status.file_type().is_socket() {
            return Ok(());
        }
        let path = self.root.join(target);
        match self.create(source, status, &path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            created => return created,
        }
        if fs::symlink_metadata(&path)?.is_dir() {
            let target = target.display();
            return Err(io::Error::other(format!(
                "cannot replace to directory /{target} with file"
            )));
        }
        // Through links among the directories, two names may have the same target.
        self.links.retain(|_, first| *first != path);
        fs::remove_file(&path)?;
        self.create(source, status, &path)
    }

    /// Fails if anything is at `path`, so no link there is followed.
    fn create(&mut self, source: &Path, status: &Metadata, path: &Path) -> io::Result<()> {
        let inode = (status.dev(), status.ino());
        if let Some(first) = self.links.get(&inode) {
            return fs::hard_link(first, path);
        }
        if status.is_file() {
            self.create_file(source, status, path)?;
        } else {
            if status.is_symlink() {
                symlink(fs::read_link(source)?, path)?;
            } else {
                let kind = SFlag::from_bits_truncate(status.mode() & SFlag::S_IFMT.bits());
                mknod(path, kind, nix::sys::stat::Mode::empty(), status.rdev())?;
            }
            self.set_attributes(source, status, path)?;
        }
        if status.nlink() > 1 && self.links.len() < LINKS_MAX {
            self.links.insert(inode, path.to_owned());
        }
        Ok(())
    }

    fn create_file(&mut self, source: &Path, status: &Metadata, path: &Path) -> io::Result<()> {
        let mut copy = File::create_new(path)?;
        let source_file = File::open(source)?;
        if status.blocks() * 512 < status.len() {
            copy_content(&source_file, &copy)?;
        } else {
            io::copy(&mut source_file.take(status.len()), &mut copy)?;
        }
        if status.len() >= WRITEBACK_BYTES_MIN {
            start_writeback(&copy);
        }
        let (uid, gid) = self.owner.unwrap_or((status.uid(), status.gid()));
        fchown(&copy, Some(uid), Some(gid))?;
        copy.set_permissions(self.permissions(status.mode(), false))?;
        self.copy_extended(source, path)?;
        let time = status.modified()?;
        copy.set_times(FileTimes::new().set_modified(time).set_accessed(time))
    }

    /// The owner comes first, as changing it clears set-user-ID and capabilities.
    fn set_attributes(&mut self, source: &Path, status: &Metadata, path: &Path) -> io::Result<()> {
        let (uid, gid) = self.owner.unwrap_or((status.uid(), status.gid()));
        lchown(path, Some(uid), Some(gid))?;
        if !status.is_symlink() {
            fs::set_permissions(path, self.permissions(status.mode(), status.is_dir()))?;
        }
        self.copy_extended(source, path)?;
        let time = TimeSpec::new(status.mtime(), status.mtime_nsec());
        Ok(utimensat(AT_FDCWD, path, &time, &time, UtimensatFlags::NoFollowSymlink)?)
    }

    fn copy_extended(&mut self, source: &Path, path: &Path) -> io::Result<()> {
        for (name, value) in self.attributes.of(source)? {
            match lsetxattr(path, OsStr::from_bytes(&name), &value, XattrFlags::empty()) {
                Err(rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::PERM) => {}
                set => set?,
            }
        }
        Ok(())
    }

    fn permissions(&self, mode: u32, is_directory: bool) -> Permissions {
        let mode = mode & 0o7777;
        Permissions::from_mode(
            self.mode.as_ref().map_or(mode, |wanted| wanted.apply(mode, is_directory)),
        )
    }
}
