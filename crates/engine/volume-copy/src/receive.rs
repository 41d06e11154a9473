//! The receiver's side of a pass. Nobody else writes to its directory.

use std::collections::{HashMap, HashSet};
use std::ffi::OsStr;
use std::fs::{DirBuilder, File};
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use nix::sys::stat::{Mode, mknodat};
use nix::unistd::symlinkat;
use swarm_files::root::through_proc;

use crate::attributes;
use crate::content::{self, COMPARED_BYTES_MIN};
use crate::error::{CopyError, Result, at};
use crate::frame::{Attributes, Entry, Frame, Survey, Want, Wants};
use crate::links::Links;
use crate::manifest::Manifest;
use crate::merge::Merge;
use crate::survey::PARTS_MAX;
use crate::tree::Tree;
use crate::wire::Wire;

/// A copy in the making. It does not survive a crash of the machine, and its owner flushes it.
#[derive(Debug)]
pub struct Replica {
    work: PathBuf,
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

/// A pass in progress.
struct Receiver<'a, S> {
    wire: &'a mut Wire<S>,
    tree: &'a Tree,
    merge: Merge<'a>,
    manifest: Manifest,
    links: Links,
    /// The regular files that are to be updated, by their positions in the current listing.
    bases: HashMap<u64, Entry>,
    progress: &'a mut dyn FnMut(u64),
}

impl Replica {
    /// Begins a copy in the new directory `work`, which only root can enter.
    pub fn create(work: PathBuf) -> io::Result<Self> {
        let replica = Self { work };
        DirBuilder::new().mode(0o700).recursive(true).create(replica.data())?;
        Ok(replica)
    }

    /// The directory with the copied files.
    pub fn data(&self) -> PathBuf {
        self.work.join("data")
    }

    /// Receives one pass. `progress` gets the number of bytes of each write.
    pub fn receive(
        &self,
        wire: &mut Wire<impl Read + Write>,
        progress: &mut dyn FnMut(u64),
    ) -> Result<()> {
        let work: &Path = &self.work;
        let tree = Tree::new(&self.data()).map_err(at(b""))?;
        let manifest = Manifest::open(work).map_err(at(b""))?;
        let links = Links::open(work).map_err(at(b""))?;
        Receiver {
            wire,
            tree: &tree,
            merge: Merge::new(&tree),
            manifest,
            links,
            bases: HashMap::new(),
            progress,
        }
        .run()
    }
}

impl<S: Read + Write> Receiver<'_, S> {
    fn run(mut self) -> Result<()> {
        loop {
            let Frame::Listing(listing) = self.wire.receive()? else {
                return Err(CopyError::Protocol("no listing"));
            };
            if listing.entries.is_empty() {
                break;
            }
            let actions = self.ask(&listing.entries)?;
            let mut settled = Vec::new();
            for (entry, action) in listing.entries.into_iter().zip(actions) {
                if self.carry_out(&entry, action)? && entry.is_settled {
                    settled.push(entry);
                }
            }
            self.manifest.add(settled)?;
            self.close_directories()?;
        }
        self.merge.finish()?;
        self.close_directories()?;
        self.links.finish().map_err(at(b""))?;
        self.manifest.finish()
    }

    /// Decides on each entry of a listing, and asks for those that are needed.
    fn ask(&mut self, entries: &[Entry]) -> Result<Vec<Action>> {
        let mut actions = Vec::new();
        let mut wants = Vec::new();
        let mut linked = HashSet::new();
        self.bases.clear();
        for (index, entry) in (0..).zip(entries) {
            let own = self.merge.advance(entry)?;
            let is_known = self.manifest.has(entry)?;
            let is_repeated =
                entry.has_links && (!linked.insert(entry.version) || self.links.has(entry));
            let action = if is_repeated { Action::Link } else { choose(entry, own, is_known) };
            if matches!(action, Action::Replace | Action::Update) {
                wants.push(Want { index, has_base: action == Action::Update });
            }
            if action == Action::Update && entry.is_file() {
                self.bases.insert(index, entry.clone());
            }
            actions.push(action);
        }
        self.wire.send(Frame::Wants(Wants { wants, answers_surveys: true }))?;
        self.wire.flush()?;
        Ok(actions)
    }

    /// Returns whether the receiver has the listed version afterwards.
    fn carry_out(&mut self, entry: &Entry, action: Action) -> Result<bool> {
        let has_version = match action {
            Action::Keep => true,
            Action::Link => self.links.has(entry),
            Action::Replace | Action::Update => self.fetch(entry, action)?,
        };
        if has_version && action == Action::Link {
            self.links.link(self.tree, entry).map_err(at(&entry.path))?;
        } else if has_version && entry.has_links {
            self.links.add(self.tree, entry).map_err(at(&entry.path))?;
        }
        Ok(has_version)
    }

    /// Returns false if the sender no longer has the file.
    fn fetch(&mut self, entry: &Entry, action: Action) -> Result<bool> {
        let path = &entry.path;
        let mut frame = self.wire.receive()?;
        if let Frame::Survey(survey) = &frame {
            self.answer(survey)?;
            frame = self.wire.receive()?;
        }
        let attributes = match frame {
            Frame::Attributes(attributes) => attributes,
            Frame::Gone(()) => return Ok(false),
            _ => return Err(CopyError::Protocol("no attributes")),
        };
        if action == Action::Replace {
            create(self.tree, entry, &attributes).map_err(at(path))?;
        }
        let handle = self.tree.handle(path).map_err(at(path))?;
        if entry.is_file() {
            content::receive(self.wire, entry, &open(&handle).map_err(at(path))?, self.progress)?;
        } else if self.wire.receive()? != Frame::End(()) {
            return Err(CopyError::Protocol("content for a file that has none"));
        }
        attributes::apply(&handle, entry, &attributes).map_err(at(path))?;
        Ok(true)
    }

    fn answer(&mut self, survey: &Survey) -> Result<()> {
        if survey.parts.len() > PARTS_MAX {
            return Err(CopyError::Protocol("a survey that is too long"));
        }
        for part in &survey.parts {
            let entry =
                self.bases.get(&part.index).filter(|entry| content::is_window(part.range, entry));
            let path = &entry
                .ok_or(CopyError::Protocol("a survey of something else than a wanted file"))?
                .path;
            let handle = self.tree.handle(path).map_err(at(path))?;
            let digests = open(&handle).and_then(|file| content::digests(&file, part.range));
            self.wire.send(Frame::Digests(digests.map_err(at(path))?))?;
        }
        Ok(())
    }

    /// Sets the times of the directories that are complete, since each new entry has changed them.
    fn close_directories(&mut self) -> Result<()> {
        for entry in self.merge.take_closed() {
            let handle = self.tree.handle(&entry.path).map_err(at(&entry.path))?;
            attributes::set_times(&handle, &entry).map_err(at(&entry.path))?;
        }
        Ok(())
    }
}

/// `own` is the receiver's file of the same path and type; `is_known` says whether it got this version before.
fn choose(entry: &Entry, own: Option<Entry>, is_known: bool) -> Action {
    match own {
        Some(own) if is_known && own.mirrors(entry) => Action::Keep,
        // A write to a file with several names would also change the others, which may be other files by now.
        Some(own) if own.size >= COMPARED_BYTES_MIN && !own.has_links => Action::Update,
        _ if entry.is_dir() => Action::Update,
        _ => Action::Replace,
    }
}

/// Creates an empty file of any type but a directory.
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

fn open(handle: &OwnedFd) -> io::Result<File> {
    File::options().read(true).write(true).open(through_proc(handle))
}
