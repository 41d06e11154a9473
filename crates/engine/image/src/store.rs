//! The image store: opens its directory, names images, and finds them by the names that users give.
//!
//! On disk, in the store's directory: `blobs/sha256/<hex>` (configs), `layers/<chain ID>/{diff,layer.json}` with the
//! layer's split data and known blobs, `manifests/<image ID>/<hex>`, `index.json` and `tmp`.
//! All methods block on the disk; callers on an async runtime use `swarm_blocking` where that matters.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs;
use std::num::NonZeroUsize;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bollard_stubs::models::{EventMessageTypeEnum, ImageConfig};
use parking_lot::{RwLock, RwLockReadGuard};
use swarm_base::error::{Error, Result, io};
use swarm_docker_values::digest::{Digest, is_lower_hex};
use swarm_docker_values::reference::{AnyReference, Reference};
use swarm_docker_values::timestamp;
use swarm_events::{EventBus, Listener};
use swarm_files::durable;
use swarm_files::room::Room;

use super::config::Image;
use super::index::{Index, Record};
use super::layer_record::LayerRecord;
use super::reports::Reports;
use super::state_guard::StateGuard;

/// The images of one engine; clones share it.
#[derive(Clone)]
pub struct ImageStore {
    inner: Arc<Inner>,
    /// Whether the images that this handle adds count as fetched for a swarm.
    pub(crate) is_for_swarm: bool,
}

struct Inner {
    root: PathBuf,
    state: RwLock<StoreState>,
    events: Listener,
    reports: Reports,
    room: Room,
}

/// The store's state in memory, which matches its files.
pub(crate) struct StoreState {
    pub(crate) index: Index,
    pub(crate) images: BTreeMap<Digest, Arc<Image>>,
    /// Removed by force while stopped containers used them: lookups don't find them, but their layers stay.
    pub(crate) removed: BTreeMap<Digest, Arc<Image>>,
    pub(crate) layers: BTreeMap<Digest, LayerRecord>,
    pub(crate) leases: HashMap<Digest, usize>,
    pub(crate) pinned: BTreeSet<Digest>,
    /// How many builds of each repository are kept; `None` for all.
    pub(crate) builds_kept: Option<NonZeroUsize>,
    /// The files of layers that the holder of the lock has removed.
    pub(crate) discarded: Vec<durable::ScratchDirectory>,
}

impl ImageStore {
    /// Opens the store in directory `root`, creating it if needed, and removes what an earlier crash left unfinished.
    pub fn open(root: &Path) -> Result<Self> {
        let root = root.to_owned();
        for directory in ["blobs/sha256", "layers"] {
            fs::create_dir_all(root.join(directory))
                .map_err(io(format!("create {}", root.display())))?;
        }
        // Images contain set-user-ID programs, which other users of the host must not reach. Mounts work without access
        // to the path.
        fs::set_permissions(&root, fs::Permissions::from_mode(0o700))
            .map_err(io(format!("protect {}", root.display())))?;
        durable::fresh_scratch(&root.join("tmp"))
            .map_err(io(format!("create {}", root.display())))?;
        let state = StoreState {
            index: Index::default(),
            images: BTreeMap::new(),
            removed: BTreeMap::new(),
            layers: BTreeMap::new(),
            leases: HashMap::new(),
            pinned: BTreeSet::new(),
            builds_kept: None,
            discarded: Vec::new(),
        };
        let inner = Inner {
            room: Room::new(root.clone()),
            root,
            state: RwLock::new(state),
            events: Listener::new(),
            reports: Reports::default(),
        };
        let store = Self { inner: Arc::new(inner), is_for_swarm: false };
        store.scan()?;
        store.clean_manifests();
        Ok(store)
    }

    /// The same store, publishing its images' events to `events`.
    #[must_use]
    pub fn with_events(self, events: &EventBus) -> Self {
        let _ = self.inner.events.set(events.clone());
        self
    }

    /// The room on the store's disk.
    pub fn room(&self) -> &Room {
        &self.inner.room
    }

    pub(crate) fn reports(&self) -> &Reports {
        &self.inner.reports
    }

    /// Publishes an event of an image, with Docker's attributes.
    pub(crate) fn publish(&self, action: &str, image: &Image, name: &str) {
        self.publish_as(action, image.id.as_str(), image, name);
    }

    /// Like [`publish`](Self::publish), for events that identify the image by something other than its ID.
    pub fn publish_as(&self, action: &str, id: &str, image: &Image, name: &str) {
        if let Some(events) = self.inner.events.get() {
            let mut attributes = image.config().labels.unwrap_or_default();
            attributes.insert("name".to_owned(), name.to_owned());
            events.publish(EventMessageTypeEnum::IMAGE, action, id, attributes);
        }
    }

    /// Publishes a prune event with the number of bytes reclaimed.
    pub(super) fn publish_pruned(&self, reclaimed: u64) {
        if let Some(events) = self.inner.events.get() {
            events.publish_pruned(EventMessageTypeEnum::IMAGE, reclaimed);
        }
    }

    /// Finds an image by name, name and tag, digest, or full or partial ID.
    pub fn resolve(&self, name: &str) -> Result<Arc<Image>> {
        self.state().resolve(name)
    }

    /// The default settings of the image's containers.
    pub fn config(&self, name: &str) -> Result<ImageConfig> {
        Ok(self.resolve(name)?.config())
    }

    /// The layers of a container's image as directories for overlayfs' `lowerdir`, top first. The image may have been
    /// removed since the container was created.
    pub fn lower_dirs(&self, name: &str) -> Result<Vec<PathBuf>> {
        let removed =
            Digest::parse(name).ok().and_then(|id| self.state().removed.get(&id).cloned());
        let image = removed.map_or_else(|| self.resolve(name), Ok)?;
        Ok(image.chain_ids().iter().rev().map(|layer| self.layer_files(layer)).collect())
    }

    /// All names of an image, tags and digests.
    pub fn names(&self, image: &Digest) -> Vec<Reference> {
        self.state().index.names(image)
    }

    /// The ID of the image that has exactly this name.
    pub fn owner_of(&self, name: &Reference) -> Option<Digest> {
        self.state().index.get(name).cloned()
    }

    /// The IDs of the images that these names refer to, and of their descendants. Unknown names match nothing.
    pub fn with_descendants(&self, names: &[String]) -> Vec<Digest> {
        let state = self.state();
        let named: Vec<_> = names.iter().filter_map(|name| state.resolve(name).ok()).collect();
        let descends = |image| state.lineage(image).any(|id| named.iter().any(|it| it.id == *id));
        state.images.keys().filter(|image| descends(*image)).cloned().collect()
    }

    /// The chain IDs of all layers.
    pub fn stored_layers(&self) -> Vec<Digest> {
        self.state().layers.keys().cloned().collect()
    }

    /// Gives an image another name. If another image has the name, it moves.
    pub fn tag(&self, name: &str, target: &Reference) -> Result<Arc<Image>> {
        let mut state = self.state_mut();
        let image = state.resolve(name)?;
        self.update(&mut state, |index| {
            index.set(target, &image.id);
            if let Some(record) = index.images.get_mut(&image.id) {
                record.last_tagged = Some(timestamp::now());
                record.is_fetched = false;
            }
        })?;
        drop(state);
        self.publish("tag", &image, &target.familiar());
        Ok(image)
    }

    /// Gives names to an image that a pull found in the store; returns whether it lacked one of them.
    pub fn name_all(&self, image: &Image, names: &[Reference]) -> Result<bool> {
        let mut state = self.state_mut();
        let is_named = names.iter().all(|name| state.index.get(name) == Some(&image.id));
        let is_taken_over =
            !self.is_for_swarm && state.record(&image.id).is_some_and(|it| it.is_fetched);
        if is_named && !is_taken_over {
            return Ok(false);
        }
        self.set_names(&mut state, image, names)?;
        Ok(!is_named)
    }

    /// Gives names to an image that a build found in the store, also those that it has. Another manager may have given
    /// them to its own build since.
    pub(crate) fn name_again(&self, image: &Image, names: &[Reference]) -> Result<()> {
        if names.is_empty() {
            return self.name_all(image, names).map(drop);
        }
        self.set_names(&mut self.state_mut(), image, names)
    }

    fn set_names(
        &self,
        state: &mut StateGuard<'_>,
        image: &Image,
        names: &[Reference],
    ) -> Result<()> {
        // The image may have been removed since it was found. Fail rather than name a missing image.
        state.resolve(image.id.as_str())?;
        self.update(state, |index| {
            for name in names {
                index.set(name, &image.id);
            }
            if let Some(record) = index.images.get_mut(&image.id) {
                record.last_tagged = Some(timestamp::now());
                record.is_fetched &= self.is_for_swarm;
            }
        })
    }

    /// A directory for work in progress, on the store's file system.
    pub fn scratch(&self) -> PathBuf {
        self.inner.root.join("tmp")
    }

    /// The path of an image's stored config.
    pub(crate) fn blob(&self, digest: &Digest) -> PathBuf {
        self.inner.root.join("blobs/sha256").join(digest.hex())
    }

    /// The directory of the layer with this chain ID.
    pub fn layer_directory(&self, chain: &Digest) -> PathBuf {
        self.inner.root.join("layers").join(chain.hex())
    }

    /// Locks the state for reading, which never waits for a flush.
    pub(crate) fn state(&self) -> RwLockReadGuard<'_, StoreState> {
        self.inner.state.read()
    }

    /// Locks the state for a change. A panic can't leave a change half-done, since the index is replaced as a whole.
    pub(crate) fn state_mut(&self) -> StateGuard<'_> {
        StateGuard::new(&self.inner.state)
    }

    /// Changes the index, on disk first, then in memory. A failed write changes nothing.
    pub(crate) fn update(
        &self,
        state: &mut StateGuard<'_>,
        change: impl FnOnce(&mut Index),
    ) -> Result<()> {
        let mut index = state.index.clone();
        change(&mut index);
        state.wait_for_disk(|| index.write(&self.index_path()))?;
        state.index = index;
        self.note_change();
        Ok(())
    }

    /// Removes images whose configs are gone from the index. Every start forgets them anyway, so the file may be
    /// updated later.
    pub(crate) fn forget(&self, state: &mut StateGuard<'_>, images: &[Digest]) {
        images.iter().for_each(|image| state.index.forget(image));
        images.iter().for_each(|image| self.remove_manifests(image));
        self.note_change();
        if let Err(error) = self.update(state, |_| {}) {
            tracing::warn!(%error, "the image index on disk is outdated until the next change");
        }
    }

    pub(super) fn index_path(&self) -> PathBuf {
        self.inner.root.join("index.json")
    }

    pub(super) fn root(&self) -> &Path {
        &self.inner.root
    }

    pub(super) fn read_image(&self, id: &Digest, state: &StoreState) -> Result<Image> {
        let bytes = fs::read(self.blob(id)).map_err(io("read image config"))?;
        let image = Image::parse(&bytes)?;
        if image.id != *id {
            return Err(Error::system(format!("image config {id} is damaged")));
        }
        match image.chain_ids().into_iter().find(|layer| !state.layers.contains_key(layer)) {
            Some(layer) => Err(Error::system(format!("layer {layer} is missing"))),
            None => Ok(image),
        }
    }

    /// The digests that the entries of a directory are named after.
    pub(super) fn stored(&self, directory: &str) -> Result<Vec<Digest>> {
        let entries =
            fs::read_dir(self.inner.root.join(directory)).map_err(io("read image store"))?;
        let names = entries.filter_map(|entry| Some(entry.ok()?.file_name().to_str()?.to_owned()));
        Ok(names.filter_map(|name| Digest::parse(&format!("sha256:{name}")).ok()).collect())
    }
}

impl StoreState {
    /// See [`ImageStore::resolve`].
    pub(crate) fn resolve(&self, name: &str) -> Result<Arc<Image>> {
        let reference = AnyReference::parse(name)?;
        let found = match &reference {
            AnyReference::Id(id) => self.images.get(id),
            AnyReference::Named(named) => self
                .index
                .get(named)
                .and_then(|id| self.images.get(id))
                .or_else(|| self.by_prefix(name)),
        };
        found.cloned().ok_or_else(|| match reference {
            AnyReference::Id(id) => no_such_image(id.as_str()),
            AnyReference::Named(named) => no_such_image(&named.or_latest().familiar()),
        })
    }

    pub(crate) fn record(&self, image: &Digest) -> Option<&Record> {
        self.index.images.get(image)
    }

    /// The only image whose ID starts with `prefix`. Docker treats several matches like none.
    fn by_prefix(&self, prefix: &str) -> Option<&Arc<Image>> {
        let hex = prefix.trim_prefix("sha256:");
        if hex.is_empty() || !is_lower_hex(hex) {
            return None;
        }
        let mut matching = self.images.iter().filter(|(id, _)| id.hex().starts_with(hex));
        let (_, first) = matching.next()?;
        matching.next().is_none().then_some(first)
    }

    /// The image, its parent, and so on, as far as they are here.
    pub(crate) fn lineage<'a>(&'a self, image: &'a Digest) -> impl Iterator<Item = &'a Digest> {
        let parent = |image: &&Digest| {
            let parent = self.index.images.get(*image)?.parent.as_ref();
            parent.filter(|parent| self.images.contains_key(*parent))
        };
        // The limit guards against a circle in a damaged index.
        std::iter::successors(Some(image), parent).take(self.images.len() + 1)
    }

    /// The total size of an image's layers.
    pub(crate) fn size_bytes(&self, image: &Image) -> u64 {
        image
            .chain_ids()
            .iter()
            .filter_map(|layer| self.layers.get(layer))
            .map(|layer| layer.size_bytes)
            .sum()
    }
}

fn no_such_image(name: &str) -> Error {
    Error::not_found(format!("No such image: {name}"))
}
