//! Finds the paths that have changed since the last pass, so that a pass during a pause can leave out all others.
//!
//! This takes one `stat` for each file of the manifest, on all cores. A directory that has the same version has the same
//! names, and is not read. Notifications would save that `stat`, but they miss writes through mappings and `io_submit`.

use std::cmp::Ordering;
use std::collections::{BTreeSet, HashMap};
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::AtFlags;
use nix::sys::stat::{fstat, fstatat};
use nix::sys::statfs::{BTRFS_SUPER_MAGIC, EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC, fstatfs};
use parking_lot::Mutex;

use crate::frame::Entry;
use crate::manifest::Listings;
use crate::tree::{Tree, is_gone, join, split};
use crate::walk::Level;
use crate::workers;

/// A scope is in memory. With more changes than this, a whole walk adds little.
const PATHS_MAX: usize = 32 * 1024;

/// The names to visit, by directory. A visited directory that is missing here is new, and all of it is visited.
#[derive(Default)]
pub(crate) struct Scope {
    directories: HashMap<Vec<u8>, BTreeSet<Vec<u8>>>,
    paths: usize,
}

impl Scope {
    /// Compares `source`, which nothing may write to, with the manifest of `copy`. `None` if only a whole pass is safe.
    pub(crate) fn find(
        work: &Path,
        source: &Tree,
        copy: &Tree,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Option<Self> {
        // These are known to change the ctime of a directory with each of its names, and that of whatever is renamed.
        let kinds = [EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC, BTRFS_SUPER_MAGIC];
        if !kinds.contains(&fstatfs(&source.root).ok()?.filesystem_type()) {
            return None;
        }
        let changed = changed_entries(Listings::of_whole_copy(work)?, source, is_cancelled).ok()?;
        let mut scope = Self::default();
        for known in changed {
            scope.add(&known.path).ok()?;
            if known.is_dir() {
                workers::check(is_cancelled).ok()?;
                scope.add_names(&known.path, source, copy).ok()?;
            }
        }
        Some(scope)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.directories.is_empty()
    }

    /// The names to visit in a directory; `None` for all.
    pub(crate) fn names(&self, directory: &[u8]) -> Option<&BTreeSet<Vec<u8>>> {
        self.directories.get(directory)
    }

    /// All paths but the root, and those below new directories.
    pub(crate) fn paths(&self) -> impl Iterator<Item = Vec<u8>> {
        let directories = self.directories.iter();
        directories.flat_map(|(directory, names)| names.iter().map(|name| join(directory, name)))
    }

    /// Adds a path, and the directories that lead to it.
    fn add(&mut self, mut path: &[u8]) -> io::Result<()> {
        while !path.is_empty() {
            let (parent, name) = split(path);
            if !self.directories.entry(parent.to_vec()).or_default().insert(name.to_vec()) {
                break;
            }
            self.paths += 1;
            path = parent;
        }
        if self.paths > PATHS_MAX { Err(needs_whole_pass()) } else { Ok(()) }
    }

    /// Adds the names of a directory that only one side has.
    fn add_names(&mut self, path: &[u8], source: &Tree, copy: &Tree) -> io::Result<()> {
        self.directories.entry(path.to_vec()).or_default();
        let Some(directory) = open(source, path)? else { return Ok(()) };
        let mut theirs = Level::new(directory.try_clone()?, path);
        let mut ours = Level::new(copy.handle(path)?, path);
        let mut new = theirs.next_name(&[])?;
        let mut old = ours.next_name(&[])?;
        loop {
            let order = match (&new, &old) {
                (None, None) => return Ok(()),
                (Some(new), Some(old)) => new.cmp(old),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
            };
            match (order, &new, &old) {
                (Ordering::Less, Some(name), _) => self.add(&join(path, name))?,
                // A directory that ignores case still finds a name that it no longer lists.
                (Ordering::Greater, _, Some(name)) if look_up(&directory, name)?.is_some() => {
                    return Err(needs_whole_pass());
                }
                (Ordering::Greater, _, Some(name)) => self.add(&join(path, name))?,
                _ => {}
            }
            if order.is_le() {
                new = theirs.next_name(&[])?;
            }
            if order.is_ge() {
                old = ours.next_name(&[])?;
            }
        }
    }
}

/// The entries of the manifest whose paths may lead to something else by now.
fn changed_entries(
    listings: Listings,
    source: &Tree,
    is_cancelled: &dyn Fn() -> bool,
) -> io::Result<Vec<Entry>> {
    let listings = Mutex::new(listings);
    let changed = Mutex::new(Vec::new());
    workers::repeat(workers::count(), is_cancelled, |(): &mut ()| {
        let Some(entries) = listings.lock().next().map_err(io::Error::other)? else {
            return Ok(false);
        };
        for siblings in entries.chunk_by(|one, other| split(&one.path).0 == split(&other.path).0) {
            let directory = open(source, split(&siblings[0].path).0)?;
            for known in siblings {
                let present = match &directory {
                    Some(directory) => look_up(directory, split(&known.path).1)?,
                    None => None,
                };
                if known.is_settled
                    && present.as_ref().is_some_and(|it| it.version == known.version)
                {
                    continue;
                }
                let mut changed = changed.lock();
                if changed.len() == PATHS_MAX || present.is_some_and(|it| it.has_links) {
                    return Err(needs_whole_pass());
                }
                changed.push(known.clone());
            }
        }
        Ok(true)
    })?;
    Ok(changed.into_inner())
}

fn open(tree: &Tree, path: &[u8]) -> io::Result<Option<OwnedFd>> {
    match tree.handle(path) {
        Err(error) if is_gone(&error) => Ok(None),
        handle => handle.map(Some),
    }
}

/// The file with this name, without its path. The empty name is that of the root.
fn look_up(directory: &OwnedFd, name: &[u8]) -> io::Result<Option<Entry>> {
    let flags = AtFlags::AT_SYMLINK_NOFOLLOW;
    match if name.is_empty() { fstat(directory) } else { fstatat(directory, name, flags) } {
        Err(Errno::ENOENT | Errno::ENOTDIR) => Ok(None),
        status => Ok(Some(Entry::new(Vec::new(), &status?))),
    }
}

fn needs_whole_pass() -> io::Error {
    io::ErrorKind::Unsupported.into()
}
