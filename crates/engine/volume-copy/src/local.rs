//! The origin of a pass over a directory of this machine. It needs no digests, since it can read both versions of a file.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use nix::unistd::syncfs;

use crate::error::{CopyError, Result, at, shown};
use crate::frame::{Attributes, Entry, Time, Want};
use crate::receive::Origin;
use crate::scope::Scope;
use crate::send::{LISTING_ENTRIES_MAX, Pass, list, open, reopen, settled_before, status};
use crate::transfer::Transfer;
use crate::tree::Tree;
use crate::walk::Walk;
use crate::{attributes, sys, workers};

/// After waiting this long for single files, a pass flushes the whole file system, with the files of all other services.
const WRITE_BACK_MAX: Duration = Duration::from_secs(1);

pub(crate) struct Local<'a> {
    tree: &'a Tree,
    walk: Walk<'a>,
    pass: Pass,
    has_scope: bool,
    has_reflinks: bool,
    threads: usize,
    settled_before: Time,
    is_cancelled: &'a dyn Fn() -> bool,
    /// The file that is being fetched.
    handle: Option<OwnedFd>,
    /// How long single files have taken; `None` once the file system is flushed.
    writing_back: Option<Duration>,
    /// Whether a listed file has several names.
    pub(crate) has_seen_links: bool,
}

impl<'a> Local<'a> {
    pub(crate) fn new(
        tree: &'a Tree,
        scope: Option<&'a Scope>,
        pass: Pass,
        has_reflinks: bool,
        is_cancelled: &'a dyn Fn() -> bool,
    ) -> Result<Self> {
        Ok(Self {
            tree,
            walk: Walk::within(tree, scope),
            pass,
            has_scope: scope.is_some(),
            has_reflinks,
            threads: if pass == Pass::Final { workers::count() } else { 1 },
            settled_before: settled_before(tree, pass).map_err(at(b""))?,
            is_cancelled,
            handle: None,
            writing_back: Some(Duration::ZERO),
            has_seen_links: false,
        })
    }

    fn copy(&mut self, handle: &OwnedFd, target: &File, entry: &Entry) -> io::Result<()> {
        let source = &open(handle)?;
        if self.pass == Pass::Live && entry.is_settled {
            self.clean(source)?;
        }
        let Self { has_reflinks, threads, is_cancelled, .. } = *self;
        let is_urgent =
            self.has_scope || (self.pass == Pass::Final && target.metadata()?.len() > 0);
        let size = entry.size;
        Transfer { source, target, size, is_urgent, has_reflinks, threads, is_cancelled }.run()
    }

    /// Makes sure that the next write through a mapping changes the ctime, which it does only if the page is clean.
    fn clean(&mut self, file: &File) -> io::Result<()> {
        let Some(waited) = &mut self.writing_back else { return Ok(()) };
        let began = Instant::now();
        if *waited < WRITE_BACK_MAX && sys::write_back(file).is_ok() {
            *waited += began.elapsed();
            return Ok(());
        }
        self.writing_back = None;
        Ok(syncfs(&self.tree.root)?)
    }
}

impl Origin for Local<'_> {
    fn listing(&mut self) -> Result<Vec<Entry>> {
        workers::check(self.is_cancelled).map_err(at(b""))?;
        let entries = list(&mut self.walk, LISTING_ENTRIES_MAX, self.settled_before)?;
        self.has_seen_links |= entries.iter().any(|entry| entry.has_links);
        Ok(entries)
    }

    fn may_miss_writes(&self) -> bool {
        // A paused program keeps its mappings, and their pages are dirty, since a final pass flushes nothing.
        self.pass == Pass::Final
    }

    fn compares(&self, _own: &Entry, _entry: &Entry) -> bool {
        true
    }

    fn request(&mut self, _entries: &[Entry], _wants: Vec<Want>) -> Result<()> {
        Ok(())
    }

    fn attributes(&mut self, entry: &Entry, _tree: &Tree) -> Result<Option<Attributes>> {
        let path = &entry.path;
        workers::check(self.is_cancelled).map_err(at(path))?;
        self.handle = reopen(self.tree, entry).map_err(at(path))?;
        match &self.handle {
            Some(handle) => attributes::read(handle, entry).map(Some).map_err(at(path)),
            None if self.pass == Pass::Final => Err(CopyError::Changed(shown(path))),
            None => Ok(None),
        }
    }

    fn content(&mut self, entry: &Entry, file: Option<&File>) -> Result<()> {
        let path = &entry.path;
        let Some(handle) = self.handle.take() else { return Ok(()) };
        if let Some(target) = file {
            self.copy(&handle, target, entry).map_err(at(path))?;
        }
        if self.pass == Pass::Final && status(&handle).map_err(at(path))?.version != entry.version {
            return Err(CopyError::Changed(shown(path)));
        }
        Ok(())
    }
}
