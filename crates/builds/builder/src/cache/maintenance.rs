//! The work after builds, for which no client waits: measures directories, prunes, flushes, and saves records.

use std::fs::{self, File};
use std::io;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use parking_lot::MutexGuard;
use swarm_base::error::Result;
use swarm_files::space::Space;
use swarm_files::tree_removal::remove_tree;
use swarm_image::Digest;

use super::prune::{Prune, choose};
use super::record::{FILE, Kind};
use super::usage::Usage;
use super::{Cache, Entry, FILES, load};

/// The entries of one build are released within this time, and share one round.
const DELAY: Duration = Duration::from_secs(1);
/// A disk writes less than this in the time that a step takes anyway.
const FLUSHED_AHEAD_BYTES_MIN: u64 = 32 << 20;

impl Cache {
    /// All entries, most recently used first. This blocks.
    pub(crate) fn usage(&self) -> Vec<Usage> {
        self.measure();
        let of_images = self.engine().images().layers_of_images();
        let state = self.state();
        let usage = state.entries.iter().map(|(id, entry)| {
            let is_shared =
                entry.record.layer.as_ref().is_some_and(|it| of_images.contains(&it.chain));
            Usage::of(id, &entry.record, entry.users > 0, is_shared)
        });
        let mut usage: Vec<Usage> = usage.collect();
        usage.sort_by(|a, b| (b.last_used, &b.id).cmp(&(a.last_used, &a.id)));
        usage
    }

    /// Removes the entries that a rule chooses. This blocks.
    pub(crate) fn prune(&self, rule: &Prune) -> Result<Vec<Usage>> {
        let free_bytes = Space::at(&self.0.directory).map_or(u64::MAX, |disk| disk.free_bytes);
        let mut chosen = choose(self.usage(), rule, SystemTime::now(), free_bytes)?;
        let removed = self.remove(chosen.iter().map(|usage| usage.id.clone()).collect());
        chosen.retain(|usage| removed.binary_search(&usage.id).is_ok());
        Ok(chosen)
    }

    /// Lets the disk write many new bytes while the build goes on, so that an export has less to wait for.
    pub(crate) fn flush_ahead(&self, new_bytes: u64) {
        if new_bytes >= FLUSHED_AHEAD_BYTES_MIN {
            let cache = self.clone();
            self.0.runtime.spawn_blocking(move || cache.flush());
        }
    }

    fn flush(&self) -> io::Result<()> {
        Ok(nix::unistd::syncfs(File::open(&self.0.directory)?)?)
    }

    pub(super) fn schedule_maintenance(&self) {
        if self.0.is_maintenance_due.swap(true, Ordering::AcqRel) {
            return;
        }
        let cache = self.clone();
        self.0.runtime.spawn(async move {
            tokio::time::sleep(DELAY).await;
            cache.0.is_maintenance_due.store(false, Ordering::Release);
            tokio::task::spawn_blocking(move || cache.maintain());
        });
    }

    /// Writes an entry's record.
    pub(super) fn save(&self, id: &str) -> io::Result<()> {
        let _maintaining = self.maintaining();
        let record = self.state().entries.get_mut(id).map(|entry| {
            entry.is_unsaved = false;
            entry.record.clone()
        });
        let saved = record.map_or(Ok(()), |record| record.save(&self.0.directory.join(id)));
        self.change(&[id.to_owned()], |entry| entry.is_unsaved |= saved.is_err());
        saved
    }

    fn maintain(&self) {
        self.remove(self.ids(|entry| entry.record.is_retired));
        for rule in &self.0.rules {
            if let Err(error) = self.prune(rule) {
                tracing::warn!(%error, "pruning the build cache failed");
            }
        }
        // The copy of a context changes again, so it lasts for one boot only.
        let unflushed =
            self.ids(|it| it.record.unflushed_in.is_some() && it.record.kind != Kind::Context);
        let is_own = |id: &String| self.0.directory.join(id).join(FILES).exists();
        if !unflushed.iter().any(is_own) || self.flush().is_ok() {
            self.change(&unflushed, |entry| {
                (entry.record.unflushed_in, entry.is_unsaved) = (None, true)
            });
        }
        for id in self.ids(|entry| entry.is_unsaved && entry.users == 0) {
            if let Err(error) = self.save(&id) {
                tracing::warn!(id, %error, "saving a record of the build cache failed");
            }
        }
    }

    /// Updates the sizes of the directories that builds have changed.
    fn measure(&self) {
        for id in self.ids(|entry| entry.is_unmeasured && entry.users == 0) {
            let directory = self.0.directory.join(&id).join(FILES);
            let id = [id];
            let uses = |entry: &Entry| entry.record.use_count;
            let before = self.state().entries.get(&id[0]).map(uses);
            // This fails if a build changes the directory meanwhile. That build asks for another measurement.
            if let Ok(bytes) = load::measure(&directory, |_| Ok(())) {
                self.change(&id, |entry| {
                    entry.is_unmeasured = before != Some(uses(entry));
                    (entry.record.size_bytes, entry.is_unsaved) = (bytes, true);
                });
            }
        }
    }

    /// Removes those of the entries that no build uses; returns their IDs, sorted.
    fn remove(&self, mut ids: Vec<String>) -> Vec<String> {
        let mut layers = Vec::new();
        ids.retain(|id| {
            let directory = self.0.directory.join(id);
            let maintaining = self.maintaining();
            let mut state = self.state();
            if state.entries.get(id).is_none_or(|entry| entry.users > 0) {
                return false;
            }
            state.unlist(id);
            let layer = state.entries.remove(id).and_then(|entry| entry.record.layer);
            drop((state, maintaining));
            layers
                .extend(layer.filter(|_| !directory.join(FILES).exists()).map(|layer| layer.chain));
            // The record goes first, so that the next daemon removes what a crash leaves.
            if let Err(error) =
                fs::remove_file(directory.join(FILE)).and_then(|()| remove_tree(&directory))
            {
                tracing::warn!(id, %error, "removing an entry of the build cache failed");
            }
            true
        });
        if !layers.is_empty() {
            self.unpin(layers);
        }
        ids.sort();
        ids
    }

    /// Unpins those of the layers that have the files of no other entry. Imported entries may share a layer.
    fn unpin(&self, mut chains: Vec<Digest>) {
        let _maintaining = self.maintaining();
        for (id, entry) in &self.state().entries {
            if let Some(layer) = &entry.record.layer
                && chains.contains(&layer.chain)
                && !self.0.directory.join(id).join(FILES).exists()
            {
                chains.retain(|chain| *chain != layer.chain);
            }
        }
        self.engine().images().unpin(&chains);
    }

    fn ids(&self, wanted: impl Fn(&Entry) -> bool) -> Vec<String> {
        let state = self.state();
        state.entries.iter().filter(|(_, entry)| wanted(entry)).map(|(id, _)| id.clone()).collect()
    }

    fn change(&self, ids: &[String], mut change: impl FnMut(&mut Entry)) {
        let mut state = self.state();
        for id in ids {
            state.entries.get_mut(id).map(&mut change);
        }
    }

    pub(super) fn maintaining(&self) -> MutexGuard<'_, ()> {
        self.0.maintaining.lock()
    }
}
