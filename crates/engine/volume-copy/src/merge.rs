//! Follows the sender's listing through the receiver's own tree: checks each path, removes what the sender does not
//! have, and creates the directories.

use nix::sys::stat::{Mode, mkdirat};

use crate::error::{CopyError, Result, at};
use crate::frame::{Entry, compare};
use crate::scope::Scope;
use crate::tree::{Tree, split};
use crate::walk::{PATH_BYTES_MAX, Walk};

/// The position in both trees.
pub(crate) struct Merge<'a> {
    tree: &'a Tree,
    walk: Walk<'a>,
    /// The next file of the receiver, if it was read already.
    own: Option<Entry>,
    last_path: Option<Vec<u8>>,
    /// The listed directories that may have more entries, the root first.
    open: Vec<Entry>,
    /// Directories whose entries have all been listed.
    closed: Vec<Entry>,
    pub(crate) has_removed: bool,
}

impl<'a> Merge<'a> {
    pub(crate) fn new(tree: &'a Tree, scope: Option<&'a Scope>) -> Self {
        let walk = Walk::within(tree, scope);
        Self {
            tree,
            walk,
            own: None,
            last_path: None,
            open: Vec::new(),
            closed: Vec::new(),
            has_removed: false,
        }
    }

    /// Advances to the sender's next entry. Returns the receiver's file at that path, if it has the same type.
    pub(crate) fn advance(&mut self, entry: &Entry) -> Result<Option<Entry>> {
        self.check(entry)?;
        while let Some(own) = self.take_own_up_to(Some(&entry.path))? {
            if own.path == entry.path && own.kind() == entry.kind() {
                return Ok(Some(own));
            }
            let is_replaced = own.path == entry.path;
            self.remove(&own)?;
            if is_replaced {
                break;
            }
        }
        if entry.is_dir() {
            let (directory, name) = self.tree.place(&entry.path).map_err(at(&entry.path))?;
            mkdirat(directory, name, Mode::S_IRWXU).map_err(at(&entry.path))?;
        }
        Ok(None)
    }

    /// Removes the files after the sender's last entry.
    pub(crate) fn finish(&mut self) -> Result<()> {
        if self.last_path.is_none() {
            return Err(CopyError::Protocol("a listing without a root"));
        }
        while let Some(own) = self.take_own_up_to(None)? {
            self.remove(&own)?;
        }
        self.closed.append(&mut self.open);
        Ok(())
    }

    /// The directories that get no further entries, each only once.
    pub(crate) fn take_closed(&mut self) -> Vec<Entry> {
        std::mem::take(&mut self.closed)
    }

    /// Accepts only the root as the first entry, and then plain names in listed directories, in ascending order.
    fn check(&mut self, entry: &Entry) -> Result<()> {
        let (parent, name) = split(&entry.path);
        let is_valid = match self.last_path.replace(entry.path.clone()) {
            None => entry.path.is_empty() && entry.is_dir(),
            Some(last) => {
                while let Some(left) = self.open.pop_if(|directory| directory.path != parent) {
                    self.closed.push(left);
                }
                !self.open.is_empty()
                    && !matches!(name, b"" | b"." | b"..")
                    && !entry.path.starts_with(b"/")
                    && entry.path.len() <= PATH_BYTES_MAX
                    && compare(&last, &entry.path).is_lt()
            }
        };
        let is_linked_directory = entry.is_dir() && entry.has_links;
        if !is_valid || is_linked_directory || !entry.has_known_kind() {
            return Err(CopyError::Protocol("an invalid entry"));
        }
        if entry.is_dir() {
            self.open.push(entry.clone());
        }
        Ok(())
    }

    /// The receiver's next file, unless it comes after `path`.
    fn take_own_up_to(&mut self, path: Option<&[u8]>) -> Result<Option<Entry>> {
        if self.own.is_none() {
            self.own = self.walk.next()?;
        }
        Ok(self.own.take_if(|own| path.is_none_or(|path| compare(&own.path, path).is_le())))
    }

    fn remove(&mut self, own: &Entry) -> Result<()> {
        self.has_removed = true;
        self.walk.skip_content();
        self.tree.remove(&own.path).map_err(at(&own.path))
    }
}
