//! The build cache: the snapshots of steps, downloads, checkouts, copies of contexts and cache mounts.
//!
//! Each entry is a directory `builder/cache/ID` in the data root, with a `record` and its files in `diff`. `export`
//! moves a snapshot's files to the image store, and `import` makes snapshots of its layers. `directories` has the
//! entries that change. `maintenance` saves records, flushes files and applies the rules of `prune`.

mod directories;
mod export;
mod import;
mod load;
mod maintenance;
pub(crate) mod prune;
pub(crate) mod record;
pub(crate) mod usage;

use std::collections::HashMap;
use std::fs::{self, File};
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard, RwLock};
use swarm_base::error::{Result, io as io_error};
use swarm_blocking::blocking;
use swarm_docker_values::timestamp;
use swarm_engine::Engine;
use swarm_engine::build::Scratch;
use swarm_image::Digest;
use tokio::sync::OwnedMutexGuard;

use self::prune::Prune;
use self::record::Record;

/// The name of the directory with an entry's files.
const FILES: &str = "diff";
/// A step keeps the aliases of this many builds of the stages that it reads.
const ALIASES_MAX: usize = 8;

/// The cache; clones share it.
#[derive(Clone)]
pub(crate) struct Cache(Arc<Inner>);

struct Inner {
    engine: Engine,
    directory: PathBuf,
    /// Identifies this boot of the machine.
    boot: String,
    rules: Vec<Prune>,
    runtime: tokio::runtime::Handle,
    state: Mutex<State>,
    /// Held for writing while snapshots move to the image store.
    moving: RwLock<()>,
    /// Held by an export, since two must not move the same snapshot.
    exporting: Mutex<()>,
    /// Held while records are saved, entries are removed, or the layers of entries are pinned or unpinned.
    maintaining: Mutex<()>,
    is_maintenance_due: AtomicBool,
}

#[derive(Default)]
struct State {
    entries: HashMap<String, Entry>,
    /// The IDs of snapshots and sources, by key and by alias.
    ids: HashMap<Digest, String>,
    turns: HashMap<Digest, Weak<tokio::sync::Mutex<()>>>,
}

struct Entry {
    record: Record,
    users: usize,
    /// The record on disk is older.
    is_unsaved: bool,
    /// The files may have changed since `record.size_bytes` was measured.
    is_unmeasured: bool,
    /// For the entries of `directories`.
    lock: Arc<tokio::sync::RwLock<()>>,
}

/// An entry that is not removed while this or a clone exists.
#[derive(Clone)]
pub(crate) struct Held(Arc<Holding>);

pub(crate) struct Holding {
    cache: Cache,
    pub(crate) id: String,
    /// In nanoseconds since 1970.
    pub(crate) created: u64,
    pub(crate) is_empty: bool,
}

/// The directory of an entry that is being made.
pub(crate) struct Draft(Scratch);

impl Cache {
    pub(crate) fn engine(&self) -> &Engine {
        &self.0.engine
    }

    /// The entry with this key or alias.
    pub(crate) fn find(&self, key: &Digest) -> Option<Held> {
        let mut state = self.state();
        let id = state.ids.get(key)?.clone();
        self.hold(&mut state, &id)
    }

    /// Waits until no other step works on this key.
    pub(crate) async fn turn(&self, key: &Digest) -> OwnedMutexGuard<()> {
        let turn = {
            let turns = &mut self.state().turns;
            turns.retain(|_, turn| turn.strong_count() > 0);
            let turn = turns.get(key).and_then(Weak::upgrade).unwrap_or_default();
            turns.insert(key.clone(), Arc::downgrade(&turn));
            turn
        };
        turn.lock_owned().await
    }

    pub(crate) fn draft(&self) -> Result<Draft> {
        self.0.engine.scratch().create().map(Draft)
    }

    /// Adds an entry. It replaces an older one with its key, which stays until it is pruned.
    pub(crate) async fn insert(&self, draft: Draft, mut record: Record) -> Result<Held> {
        let cache = self.clone();
        blocking(move || {
            let failed = |error| io_error("adding to the build cache")(error);
            record.created = timestamp::now_nanos();
            record.size_bytes = load::prepare(&draft.files(), record.kind).map_err(failed)?;
            cache.flush_ahead(record.size_bytes);
            record.is_empty = fs::read_dir(draft.files()).map_err(failed)?.next().is_none();
            record.unflushed_in = record.kind.needs_flush().then(|| cache.0.boot.clone());
            cache.publish(&draft, record)
        })
        .await
    }

    /// Turns a complete draft into an entry. This blocks.
    fn publish(&self, draft: &Draft, record: Record) -> Result<Held> {
        let failed = |error| io_error("adding to the build cache")(error);
        let id = hex::encode(rand::random::<[u8; 12]>());
        record.save(draft.0.path()).map_err(failed)?;
        fs::rename(draft.0.path(), self.0.directory.join(&id)).map_err(failed)?;
        let mut state = self.state();
        state.add(id.clone(), record);
        self.hold(&mut state, &id).ok_or_else(|| failed(std::io::ErrorKind::NotFound.into()))
    }

    fn hold(&self, state: &mut State, id: &str) -> Option<Held> {
        let entry = state.entries.get_mut(id)?;
        entry.users += 1;
        entry.record.use_count += 1;
        entry.record.last_used = timestamp::now_nanos();
        entry.is_unsaved = true;
        let created = entry.record.created;
        let is_empty = entry.record.is_empty;
        Some(Held(Arc::new(Holding { cache: self.clone(), id: id.to_owned(), created, is_empty })))
    }

    /// No [`Held`] may be dropped while this is locked.
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock()
    }
}

impl State {
    fn add(&mut self, id: String, record: Record) {
        if !record.kind.is_mutable() {
            if let Some(replaced) = self.ids.get(&record.key).cloned() {
                self.unlist(&replaced);
            }
            self.ids.extend(record.keys().map(|key| (key.clone(), id.clone())));
        }
        let entry = Entry {
            record,
            users: 0,
            is_unsaved: false,
            is_unmeasured: false,
            lock: Arc::default(),
        };
        self.entries.insert(id, entry);
    }

    /// Keeps an entry from being found.
    fn unlist(&mut self, id: &str) {
        for key in self.entries.get(id).into_iter().flat_map(|entry| entry.record.keys()) {
            if self.ids.get(key).is_some_and(|listed| listed == id) {
                self.ids.remove(key);
            }
        }
    }
}

impl Holding {
    /// The directory of an entry that is no snapshot, or that has not moved.
    pub(crate) fn own_directory(&self) -> PathBuf {
        self.cache.0.directory.join(&self.id).join(FILES)
    }

    /// Makes the entry findable by another key.
    pub(crate) fn add_alias(&self, alias: Option<Digest>) {
        let state = &mut *self.cache.state();
        let (Some(alias), Some(entry)) = (alias, state.entries.get_mut(&self.id)) else { return };
        if entry.record.aliases.len() >= ALIASES_MAX {
            state.ids.remove(&entry.record.aliases.remove(0));
        }
        entry.record.aliases.push(alias.clone());
        entry.is_unsaved = true;
        state.ids.insert(alias, self.id.clone());
    }

    /// See [`Record::content`].
    pub(crate) fn content(&self) -> Option<Digest> {
        self.with_entry(|entry| entry.record.content.clone()).flatten()
    }

    /// Whether a snapshot was made because of `--no-cache`.
    pub(crate) fn is_forced(&self) -> bool {
        self.with_entry(|entry| entry.record.is_forced) == Some(true)
    }

    /// Completes a record that was written without its content.
    pub(crate) fn set_content(&self, content: Digest) {
        self.with_entry(|entry| {
            entry.record.content = Some(content);
            entry.is_unsaved = true;
        });
    }

    /// The diff ID of a snapshot's layer, once it has become one.
    pub(crate) fn diff_id(&self) -> Option<Digest> {
        self.with_entry(|entry| entry.record.layer.clone()).flatten().map(|layer| layer.diff_id)
    }

    /// Where a snapshot's files are, and whether that is in the cache. The caller must keep it from moving.
    fn directory(&self) -> (PathBuf, bool) {
        let own = self.own_directory();
        match self.with_entry(|entry| entry.record.layer.clone()).flatten() {
            Some(layer) if !own.exists() => {
                (self.cache.engine().images().layer_files(&layer.chain), false)
            }
            _ => (own, true),
        }
    }

    fn with_entry<T>(&self, work: impl FnOnce(&mut Entry) -> T) -> Option<T> {
        self.cache.state().entries.get_mut(&self.id).map(work)
    }
}

impl Held {
    /// Opens the directory of a snapshot, wherever it is.
    pub(crate) fn open(&self) -> Result<File> {
        let _still = self.cache.0.moving.read();
        File::open(self.directory().0).map_err(io_error("opening a snapshot of the build cache"))
    }
}

impl Deref for Held {
    type Target = Holding;

    fn deref(&self) -> &Holding {
        &self.0
    }
}

impl Drop for Holding {
    fn drop(&mut self) {
        self.with_entry(|entry| {
            entry.users -= 1;
            entry.is_unmeasured |= entry.record.kind.is_mutable();
        });
        self.cache.schedule_maintenance();
    }
}

impl Draft {
    /// The path for the entry's files, which does not exist yet.
    pub(crate) fn files(&self) -> PathBuf {
        self.0.path().join(FILES)
    }
}
