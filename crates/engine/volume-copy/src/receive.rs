//! The receiver's side of a pass. Nobody else writes to its directory.

use std::collections::HashSet;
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
use crate::content::COMPARED_BYTES_MIN;
use crate::error::{Result, at};
use crate::frame::{Attributes, Entry, Want};
use crate::links::Links;
use crate::local::Local;
use crate::manifest::Manifest;
use crate::merge::Merge;
use crate::remote::Remote;
use crate::send::Pass;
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

/// Where the files of a pass come from.
pub(crate) trait Origin {
    /// The next entries, in the order of the walk. The last listing is empty.
    fn listing(&mut self) -> Result<Vec<Entry>>;
    /// Says which of them will be fetched.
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
    manifest: Manifest,
    links: Links,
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
        self.pass(&mut Remote::new(wire, progress))
    }

    /// Makes one pass over a directory of this machine. It ends early if `is_cancelled` says so.
    pub fn mirror(&self, source: &Path, pass: Pass, is_cancelled: &dyn Fn() -> bool) -> Result<()> {
        let tree = Tree::new(source).map_err(at(b""))?;
        self.pass(&mut Local::new(&tree, pass, is_cancelled)?)
    }

    /// Whether the files of a mirror share their blocks with the originals, and so take no room at first.
    pub fn has_reflinks(&self) -> bool {
        let [one, other] = ["one", "other"].map(|name| self.work.join(name));
        let clone = || {
            std::fs::write(&one, "probe")?;
            io::Result::Ok(rustix::fs::ioctl_ficlone(File::create(&other)?, File::open(&one)?)?)
        };
        clone().is_ok()
    }

    fn pass(&self, origin: &mut dyn Origin) -> Result<()> {
        let work: &Path = &self.work;
        let tree = Tree::new(&self.data()).map_err(at(b""))?;
        let manifest = Manifest::open(work).map_err(at(b""))?;
        let links = Links::open(work).map_err(at(b""))?;
        Receiver { origin, tree: &tree, merge: Merge::new(&tree), manifest, links }.run()
    }
}

impl Receiver<'_> {
    fn run(mut self) -> Result<()> {
        loop {
            let entries = self.origin.listing()?;
            if entries.is_empty() {
                break;
            }
            let actions = self.ask(&entries)?;
            let mut settled = Vec::new();
            for (entry, action) in entries.into_iter().zip(actions) {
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
        for (index, entry) in (0..).zip(entries) {
            let own = self.merge.advance(entry)?;
            let is_known = self.manifest.has(entry)?;
            let is_repeated =
                entry.has_links && (!linked.insert(entry.version) || self.links.has(entry));
            let action = if is_repeated { Action::Link } else { choose(entry, own, is_known) };
            if matches!(action, Action::Replace | Action::Update) {
                wants.push(Want { index, has_base: action == Action::Update });
            }
            actions.push(action);
        }
        self.origin.request(entries, wants)?;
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
        let Some(attributes) = self.origin.attributes(entry, self.tree)? else { return Ok(false) };
        if entry.is_file() {
            let file = match action {
                Action::Replace => self.tree.replace(path),
                _ => self.tree.handle(path).and_then(|handle| open(&handle)),
            };
            let file = file.map_err(at(path))?;
            self.origin.content(entry, Some(&file))?;
            attributes::apply_to_file(&file, entry, &attributes).map_err(at(path))?;
            return Ok(true);
        }
        if action == Action::Replace {
            create(self.tree, entry, &attributes).map_err(at(path))?;
        }
        let handle = self.tree.handle(path).map_err(at(path))?;
        self.origin.content(entry, None)?;
        attributes::apply(&handle, entry, &attributes).map_err(at(path))?;
        Ok(true)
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
