//! The file system that a step yields: a stack of layers, or a plain directory.

use std::any::Any;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use swarm_base::error::{Result, io as io_error};
use swarm_engine::build::Overlay;
use swarm_image::{BaseImage, Digest};

use crate::cache::{Cache, Held};

/// What must live as long as some files are used.
pub(crate) type Owner = Arc<dyn Any + Send + Sync>;

/// Files that don't change during the build.
#[derive(Clone)]
pub(crate) enum Files {
    Stack(Stack),
    Directory(Directory),
}

/// An image, and the snapshots of steps on top of it.
#[derive(Clone)]
pub(crate) struct Stack {
    /// Identifies the content. A step that runs again gives another key, since its result may differ.
    pub(crate) key: Digest,
    pub(crate) base: Option<Arc<BaseImage>>,
    /// Lowest first.
    snapshots: Vec<Held>,
}

/// A context, a download or a checkout.
#[derive(Clone)]
pub(crate) struct Directory {
    pub(crate) view: DirectoryView,
    /// Identifies the content, if that is known without reading it.
    pub(crate) key: Option<Digest>,
}

/// A directory with files to read, which stays until this is dropped.
#[derive(Clone)]
pub struct DirectoryView {
    path: PathBuf,
    /// Whether the digests that its files carry can be trusted.
    pub(crate) has_digests: bool,
    _owner: Owner,
}

impl Files {
    pub(crate) fn key(&self) -> Option<&Digest> {
        match self {
            Self::Stack(stack) => Some(&stack.key),
            Self::Directory(directory) => directory.key.as_ref(),
        }
    }

    /// This blocks.
    pub(crate) fn view(&self, cache: &Cache) -> Result<DirectoryView> {
        match self {
            Self::Stack(stack) => stack.view(cache),
            Self::Directory(directory) => Ok(directory.view.clone()),
        }
    }

    /// When the top snapshot was made, and whether it is empty.
    pub(crate) fn last_snapshot(&self) -> Option<(u64, bool)> {
        let Self::Stack(stack) = self else { return None };
        stack.top().map(|top| (top.created, top.is_empty))
    }
}

impl Stack {
    pub(crate) fn new(base: Option<BaseImage>) -> Self {
        let top = base.as_ref().and_then(|base| base.image().chain_ids().pop());
        let key = top.unwrap_or_else(|| Digest::of(b"scratch"));
        Self { key, base: base.map(Arc::new), snapshots: Vec::new() }
    }

    /// This stack with a snapshot on top.
    pub(crate) fn with(mut self, snapshot: Held) -> Self {
        self.key = Digest::of(format!("{} {}", self.key, snapshot.id).as_bytes());
        self.snapshots.push(snapshot);
        self
    }

    pub(crate) fn top(&self) -> Option<&Held> {
        self.snapshots.last()
    }

    /// All snapshots, lowest first.
    pub(crate) fn snapshots(&self) -> &[Held] {
        &self.snapshots
    }

    /// The diff IDs of the base's layers, lowest first.
    pub(crate) fn base_layers(&self) -> &[Digest] {
        self.base.as_ref().map_or(&[], |base| &base.image().file.rootfs.diff_ids)
    }

    /// The snapshots that become layers, lowest first.
    pub(crate) fn layers(&self) -> impl DoubleEndedIterator<Item = &Held> {
        self.snapshots.iter().filter(|snapshot| !snapshot.is_empty)
    }

    /// The number of layers, with those of the base.
    pub(crate) fn depth(&self) -> usize {
        self.base_layers().len() + self.layers().count()
    }

    /// Mounts the stack for writing, with the directory `lowest` below it. This blocks.
    pub(crate) fn mount(&self, cache: &Cache, lowest: Option<&Path>) -> Result<Overlay> {
        let mut directories: Vec<File> =
            self.layers().rev().map(Held::open).collect::<Result<_>>()?;
        let of_base = self.base.iter().flat_map(|base| base.directories().into_iter().rev());
        for path in of_base.chain(lowest.map(Path::to_owned)) {
            directories.push(File::open(path).map_err(io_error("opening a layer"))?);
        }
        Overlay::mount(cache.engine(), &directories)
    }

    /// This blocks.
    pub(crate) fn view(&self, cache: &Cache) -> Result<DirectoryView> {
        let overlay = self.mount(cache, None)?;
        Ok(DirectoryView::new(overlay.root().to_owned(), (overlay, self.clone())))
    }
}

impl DirectoryView {
    /// The content of a small regular file, if it exists. No link leads out of the directory. This blocks.
    pub fn read(&self, path: &str) -> Result<Option<Vec<u8>>> {
        crate::frontend::read_small(&self.path, path)
    }

    pub(crate) fn new(path: PathBuf, owner: impl Any + Send + Sync) -> Self {
        Self { path, has_digests: false, _owner: Arc::new(owner) }
    }

    /// The directory.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl AsRef<Path> for DirectoryView {
    fn as_ref(&self) -> &Path {
        &self.path
    }
}

impl From<DirectoryView> for Files {
    fn from(view: DirectoryView) -> Self {
        Self::Directory(Directory { view, key: None })
    }
}

/// The files of a source that the cache has.
impl From<Held> for Files {
    fn from(held: Held) -> Self {
        let key = Some(Digest::of(held.id.as_bytes()));
        Self::Directory(Directory { view: DirectoryView::new(held.own_directory(), held), key })
    }
}
