//! The receiver's side of a pass. Nobody else writes to its directory.

use std::collections::HashSet;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use nix::sys::stat::{Mode, mknodat};
use nix::unistd::symlinkat;
use swarm_files::root::through_proc;

use crate::attributes;
use crate::error::{Result, at};
use crate::frame::{Attributes, Entry, Want};
use crate::links::Links;
use crate::manifest::Manifest;
use crate::merge::Merge;
use crate::scope::Scope;
use crate::send::status;
use crate::tree::Tree;

/// What a pass has found, compared with the pass before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Changes {
    /// It has neither written nor removed anything, and each file still had the settled version of that pass.
    None,
    /// The copy may be another one now.
    Some,
}

/// What the receiver does for an entry.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    /// It has this version.
    Keep,
    /// An earlier entry of this pass is the same file.
    Link,
    /// It asks for the file, and replaces what it has.
    Replace,
    /// It asks for the file, and changes what it has.
    Update,
}

/// Where the files of a pass come from.
pub(crate) trait Origin {
    /// The next entries, in the order of the walk. The last listing is empty.
    fn listing(&mut self) -> Result<Vec<Entry>>;
    /// Whether a file that is read now may get further writes under the same version, although it is settled.
    fn may_miss_writes(&self) -> bool;
    /// Whether comparing the receiver's `own` file is likely to cost less than replacing it.
    fn compares(&self, own: &Entry, entry: &Entry) -> bool;
    /// Says which entries of a listing will be fetched.
    fn request(&mut self, entries: &[Entry], wants: Vec<Want>) -> Result<()>;
    /// Begins to fetch an entry into `tree`; `None` if the file is gone.
    fn attributes(&mut self, entry: &Entry, tree: &Tree) -> Result<Option<Attributes>>;
    /// Ends that. `file` is the receiver's, if the entry is a regular file.
    fn content(&mut self, entry: &Entry, file: Option<&File>) -> Result<()>;
}

/// A pass in progress.
struct Receiver<'a> {
    origin: &'a mut dyn Origin,
    tree: &'a Tree,
    merge: Merge<'a>,
    manifest: Option<Manifest>,
    links: Links,
    changes: Changes,
}

/// Makes one pass into `tree`. A pass with a scope leaves all other files alone, and has no manifest.
pub(crate) fn run(
    origin: &mut dyn Origin,
    work: &Path,
    tree: &Tree,
    scope: Option<&Scope>,
) -> Result<Changes> {
    let manifest = match scope {
        Some(scope) => Manifest::outdate(work, scope).map(|()| None),
        None => Manifest::open(work).map(Some),
    };
    let manifest = manifest.map_err(at(b""))?;
    let links = Links::open(work).map_err(at(b""))?;
    let merge = Merge::new(tree, scope);
    Receiver { origin, tree, merge, manifest, links, changes: Changes::None }.run()
}

impl Receiver<'_> {
    fn run(mut self) -> Result<Changes> {
        loop {
            let mut entries = self.origin.listing()?;
            if entries.is_empty() {
                break;
            }
            let actions = self.ask(&entries)?;
            for (entry, (action, is_known)) in entries.iter_mut().zip(actions) {
                let is_safe = is_known || !entry.is_file() || !self.origin.may_miss_writes();
                if !is_known || !entry.is_settled {
                    self.changes = Changes::Some;
                }
                let has_version = self.carry_out(entry, action)?;
                entry.is_settled &= has_version && is_safe;
            }
            if let Some(manifest) = &mut self.manifest {
                manifest.add(entries)?;
            }
            self.close_directories()?;
        }
        self.merge.finish()?;
        self.close_directories()?;
        self.links.finish().map_err(at(b""))?;
        self.manifest.map_or(Ok(()), Manifest::finish)?;
        Ok(if self.merge.has_removed { Changes::Some } else { self.changes })
    }

    /// Decides on each entry of a listing, and asks for those that are needed. Also returns whether each is known.
    fn ask(&mut self, entries: &[Entry]) -> Result<Vec<(Action, bool)>> {
        let mut actions = Vec::new();
        let mut wants = Vec::new();
        let mut linked = HashSet::new();
        for (index, entry) in (0..).zip(entries) {
            let own = self.merge.advance(entry)?;
            let is_known = self.manifest.as_mut().map_or(Ok(false), |it| it.has(entry))?;
            let is_repeated =
                entry.has_links && (!linked.insert(entry.version) || self.links.has(entry));
            let action =
                if is_repeated { Action::Link } else { choose(self.origin, entry, own, is_known) };
            if matches!(action, Action::Replace | Action::Update) {
                wants.push(Want { index, has_base: action == Action::Update });
            }
            actions.push((action, is_known));
        }
        self.origin.request(entries, wants)?;
        Ok(actions)
    }

    /// Returns whether the receiver has the listed version afterwards.
    fn carry_out(&mut self, entry: &Entry, action: Action) -> Result<bool> {
        let has_version = match action {
            Action::Keep => true,
            Action::Link => self.links.has(entry),
            Action::Replace | Action::Update => {
                self.changes = Changes::Some;
                self.fetch(entry, action)?
            }
        };
        if has_version && action == Action::Link {
            if self.links.link(self.tree, entry).map_err(at(&entry.path))? == Changes::Some {
                self.changes = Changes::Some;
            }
        } else if has_version && entry.has_links {
            self.links.add(entry).map_err(at(&entry.path))?;
        }
        Ok(has_version)
    }

    /// Returns false if the sender no longer has the file.
    fn fetch(&mut self, entry: &Entry, action: Action) -> Result<bool> {
        let path = &entry.path;
        let Some(attributes) = self.origin.attributes(entry, self.tree)? else { return Ok(false) };
        if entry.is_file() {
            let file = match action {
                Action::Replace => self.tree.replace(path),
                _ => self.tree.handle(path).and_then(|handle| open(&handle)),
            };
            let file = file.map_err(at(path))?;
            self.origin.content(entry, Some(&file))?;
            if !is_done(&file, entry, &attributes, action)? {
                attributes::apply_to_file(&file, entry, &attributes).map_err(at(path))?;
            }
            return Ok(true);
        }
        if action == Action::Replace {
            create(self.tree, entry, &attributes).map_err(at(path))?;
        }
        let handle = self.tree.handle(path).map_err(at(path))?;
        self.origin.content(entry, None)?;
        if !is_done(&handle, entry, &attributes, action)? {
            attributes::apply(&handle, entry, &attributes).map_err(at(path))?;
        }
        Ok(true)
    }

    /// Sets the times of the directories that are complete, since each new entry has changed them.
    fn close_directories(&mut self) -> Result<()> {
        for entry in self.merge.take_closed() {
            let handle = self.tree.handle(&entry.path).map_err(at(&entry.path))?;
            if status(&handle).map_err(at(&entry.path))?.modified != entry.modified {
                self.changes = Changes::Some;
                attributes::set_times(&handle, &entry).map_err(at(&entry.path))?;
            }
        }
        Ok(())
    }
}

/// `own` is the receiver's file of the same path and type; `is_known` says whether it got this version before.
fn choose(origin: &dyn Origin, entry: &Entry, own: Option<Entry>, is_known: bool) -> Action {
    match own {
        Some(own) if is_known && own.mirrors(entry) => Action::Keep,
        // A write to a file with several names would also change the others, which may be other files by now.
        Some(own) if own.is_file() && !own.has_links && origin.compares(&own, entry) => {
            Action::Update
        }
        _ if entry.is_dir() => Action::Update,
        _ => Action::Replace,
    }
}

/// A file that has its attributes already keeps its ctime, so that it looks unchanged when the copy is sent on.
fn is_done(
    handle: &(impl AsFd + AsRawFd),
    entry: &Entry,
    attributes: &Attributes,
    action: Action,
) -> Result<bool> {
    Ok(action == Action::Update
        && attributes::are_applied(handle, entry, attributes).map_err(at(&entry.path))?)
}

/// Creates a link, a device, a pipe or a socket.
fn create(tree: &Tree, entry: &Entry, attributes: &Attributes) -> io::Result<()> {
    tree.remove(&entry.path)?;
    let (directory, name) = tree.place(&entry.path)?;
    if entry.is_symlink() {
        symlinkat(OsStr::from_bytes(&attributes.target), directory, name)?;
    } else {
        mknodat(directory, name, entry.kind(), Mode::S_IRUSR | Mode::S_IWUSR, entry.device)?;
    }
    Ok(())
}

pub(crate) fn open(handle: &OwnedFd) -> io::Result<File> {
    File::options().read(true).write(true).open(through_proc(handle))
}
