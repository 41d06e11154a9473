//! The entries that builds change: copies of contexts, and cache mounts. Several may have the same key.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use swarm_base::error::Result;
use swarm_blocking::blocking;
use swarm_dockerfile::graph::Sharing;
use swarm_image::Digest;
use tokio::sync::RwLock;

use super::record::Record;
use super::{Cache, Held};
use crate::files::Owner;

/// A directory that a build may change until this is dropped.
pub(crate) struct LockedDirectory {
    _guard: Owner,
    held: Held,
}

impl Cache {
    /// Locks a directory with the record's key. If there is none, `create` makes one at the path that it gets.
    pub(crate) async fn lock_directory(
        &self,
        record: Record,
        sharing: Sharing,
        create: impl FnOnce(&Path) -> Result<()> + Send + 'static,
    ) -> Result<LockedDirectory> {
        let turn = self.turn(&record.key).await;
        let held = match self.find_directory(&record.key, sharing == Sharing::Private) {
            Some(held) => held,
            None => {
                let draft = self.draft()?;
                let draft = blocking(move || create(&draft.files()).map(|()| draft)).await?;
                self.insert(draft, record).await?
            }
        };
        drop(turn);
        let lock: Arc<RwLock<()>> = held.with_entry(|entry| entry.lock.clone()).unwrap_or_default();
        let guard: Owner = match sharing {
            Sharing::Shared => Arc::new(lock.read_owned().await),
            Sharing::Private | Sharing::Locked => Arc::new(lock.write_owned().await),
        };
        Ok(LockedDirectory { _guard: guard, held })
    }

    /// Retires the directories with this key, so that the next build gets a new one.
    pub(crate) fn forget(&self, key: &Digest) {
        for entry in self.state().entries.values_mut().filter(|entry| entry.record.key == *key) {
            (entry.record.is_retired, entry.is_unsaved) = (true, true);
        }
    }

    /// The oldest directory with this key.
    fn find_directory(&self, key: &Digest, must_be_unused: bool) -> Option<Held> {
        let mut state = self.state();
        let found = state.entries.iter().filter(|(_, entry)| {
            entry.record.key == *key
                && !entry.record.is_retired
                && (entry.users == 0 || !must_be_unused)
        });
        let id = found.min_by_key(|(_, entry)| entry.record.created)?.0.clone();
        self.hold(&mut state, &id)
    }
}

impl LockedDirectory {
    pub(crate) fn path(&self) -> PathBuf {
        self.held.own_directory()
    }

    /// Says whether the next build may get this directory.
    pub(crate) fn set_reusable(&self, is_reusable: bool) {
        self.held
            .with_entry(|entry| (entry.record.is_retired, entry.is_unsaved) = (!is_reusable, true));
    }
}
