//! Lists all files below a directory in sorted order, without recursion, in bounded memory, and without following links.

use std::io;
use std::os::fd::{AsFd, OwnedFd};

use nix::dir::Dir;
use nix::errno::Errno;
use nix::fcntl::{AtFlags, OFlag, openat};
use nix::sys::stat::{Mode, fstat, fstatat};

use crate::error::{Result, at};
use crate::frame::Entry;
use crate::scope::Scope;
use crate::tree::{Tree, is_gone, join, split};

/// The kernel opens no longer path (PATH_MAX). This also limits the depth, and so the number of open directories.
pub(crate) const PATH_BYTES_MAX: usize = 4095;
/// About how many names are held for sorting. A directory with more is read several times, for one part each time.
const NAMES_MAX: usize = if cfg!(test) { 64 } else { 256 * 1024 };
/// The size of a part when the directories above hold all names.
const PART_NAMES_MIN: usize = 16;
const DIRECTORY_FLAGS: OFlag = OFlag::O_DIRECTORY.union(OFlag::O_NOFOLLOW).union(OFlag::O_CLOEXEC);

/// A walk in progress.
pub(crate) struct Walk<'a> {
    tree: &'a Tree,
    scope: Option<&'a Scope>,
    levels: Vec<Level>,
    /// The directory that was listed last. Its content comes next.
    unentered: Option<Vec<u8>>,
    has_begun: bool,
}

/// A directory that is being listed.
pub(crate) struct Level {
    directory: OwnedFd,
    path: Vec<u8>,
    /// The rest of the current part, the last name first.
    names: Vec<Vec<u8>>,
    /// The next part has the names after this one; `None` if there is no further part.
    next_part: Option<Vec<u8>>,
}

impl<'a> Walk<'a> {
    pub(crate) fn new(tree: &'a Tree) -> Self {
        Self::within(tree, None)
    }

    /// A walk that visits only the paths of a scope, if there is one.
    pub(crate) fn within(tree: &'a Tree, scope: Option<&'a Scope>) -> Self {
        Self { tree, scope, levels: Vec::new(), unentered: None, has_begun: false }
    }

    /// The next file, beginning with the root. What disappears in the meantime is left out.
    pub(crate) fn next(&mut self) -> Result<Option<Entry>> {
        if !std::mem::replace(&mut self.has_begun, true) {
            self.unentered = Some(Vec::new());
            return Ok(Some(Entry::new(Vec::new(), &fstat(&self.tree.root).map_err(at(b""))?)));
        }
        if let Some(path) = self.unentered.take() {
            self.enter(&path).map_err(at(&path))?;
        }
        while let Some((level, above)) = self.levels.split_last_mut() {
            let Some(name) = level.next_name(above).map_err(at(&level.path))? else {
                self.levels.pop();
                continue;
            };
            let path = join(&level.path, &name);
            if path.len() > PATH_BYTES_MAX {
                return Err(at(&path)(Errno::ENAMETOOLONG));
            }
            let entry = match fstatat(&level.directory, &*name, AtFlags::AT_SYMLINK_NOFOLLOW) {
                Ok(status) => Entry::new(path, &status),
                Err(Errno::ENOENT) => continue,
                Err(error) => return Err(at(&path)(error)),
            };
            self.unentered = entry.is_dir().then(|| entry.path.clone());
            return Ok(Some(entry));
        }
        Ok(None)
    }

    /// Leaves out the content of the directory that was listed last.
    pub(crate) fn skip_content(&mut self) {
        self.unentered = None;
    }

    fn enter(&mut self, path: &[u8]) -> io::Result<()> {
        let (parent, name) = match self.levels.last() {
            Some(level) => (level.directory.as_fd(), split(path).1),
            None => (self.tree.root.as_fd(), &b"."[..]),
        };
        let directory =
            match openat(parent, name, DIRECTORY_FLAGS, Mode::empty()).map_err(io::Error::from) {
                Err(error) if is_gone(&error) => return Ok(()),
                opened => opened?,
            };
        let mut level = Level::new(directory, path);
        if let Some(names) = self.scope.and_then(|scope| scope.names(path)) {
            level.names = names.iter().rev().cloned().collect();
            level.next_part = None;
        }
        self.levels.push(level);
        Ok(())
    }
}

impl Level {
    pub(crate) fn new(directory: OwnedFd, path: &[u8]) -> Self {
        Self { directory, path: path.to_vec(), names: Vec::new(), next_part: Some(Vec::new()) }
    }

    pub(crate) fn next_name(&mut self, above: &[Self]) -> io::Result<Option<Vec<u8>>> {
        if self.names.is_empty()
            && let Some(after) = self.next_part.take()
        {
            let held: usize = above.iter().map(|level| level.names.len()).sum();
            let room = (NAMES_MAX.saturating_sub(held) / 2).max(PART_NAMES_MIN);
            match self.read_part(&after, room) {
                Err(error) if is_gone(&error) => return Ok(None),
                read => read?,
            }
        }
        Ok(self.names.pop())
    }

    /// Reads the first `room` names that come after `after`.
    fn read_part(&mut self, after: &[u8], room: usize) -> io::Result<()> {
        let mut names = Vec::new();
        let mut has_more = false;
        for entry in Dir::openat(&self.directory, ".", DIRECTORY_FLAGS, Mode::empty())? {
            let entry = entry?;
            let name = entry.file_name().to_bytes();
            if name > after && name != b"." && name != b".." {
                names.push(name.to_vec());
            }
            if names.len() == 2 * room {
                names.select_nth_unstable(room);
                names.truncate(room);
                has_more = true;
            }
        }
        names.sort_unstable();
        // A name that is removed and created during the reading may come twice.
        names.dedup();
        if has_more || names.len() > room {
            names.truncate(room);
            self.next_part = names.last().cloned();
        }
        names.reverse();
        self.names = names;
        Ok(())
    }
}
