//! Saves the state of engines and their containers in the store, for managers that start while an engine is down. Even
//! if all managers were restarted, its containers must still be rescheduled.
//!
//! The primary writes a record for each engine, and for each container that must be rescheduled if its engine is lost,
//! whenever one changes. While an engine does not answer, its other containers are saved, too, to keep their names
//! reserved.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::reschedule::is_moved;
use super::{Cluster, ClusterState, Found, Records};
use crate::discovery::HostPort;
use crate::engine::{Engine, Record, Report, ReportedContainer};
use swarm_kv::StoreError;

/// The maximum number of containers to save.
const CONTAINERS_MAX: usize = 10_000;
/// Larger container records are not saved: no store accepts much larger values.
const CONTAINER_BYTES_MAX: usize = 256 << 10;
/// The maximum number of names of replaced containers to save for each engine.
const REPLACED_MAX: usize = 1000;
/// How many records are written concurrently.
const WRITES: usize = 16;
/// How often to retry an unavailable store, and how often while a user waits.
const RETRY: Duration = Duration::from_secs(1);
const RETRY_SOON: Duration = Duration::from_millis(200);

/// A change was made, but managers that start later may not know of it.
#[derive(Debug, Clone, Copy, Error)]
#[error(
    "This manager lost its store before it could note the change, which may be done: look, or try again"
)]
pub(crate) struct NotRemembered;

/// A record in the store: an engine, or one of its containers.
#[derive(Debug, Serialize, Deserialize)]
struct Note {
    /// The engine's address.
    engine: String,
    /// The engine itself, without its containers.
    about: Option<Report>,
    container: Option<ReportedContainer>,
}

impl Note {
    /// A hash of the record's content, without its timestamp.
    fn fingerprint(self) -> u64 {
        let timeless = Self { about: self.about.map(Report::timeless), ..self };
        let mut hasher = DefaultHasher::new();
        serde_json::to_string(&timeless).unwrap_or_default().hash(&mut hasher);
        hasher.finish()
    }
}

/// What the store contains.
#[derive(Debug, Default)]
pub(super) struct Remembered {
    /// The records by key; none while another manager may write to the store.
    kept: Option<BTreeMap<String, Kept>>,
}

/// A record in the store.
#[derive(Debug, Clone)]
struct Kept {
    engine: String,
    fingerprint: u64,
    /// The source of the record. As long as this is the same object, the record is up to date.
    made_of: Option<Arc<Record>>,
}

/// A record to write or to remove.
struct Change {
    key: String,
    write: Option<(String, Kept)>,
}

/// An engine as the primary knows it.
struct Known {
    engine: Arc<Engine>,
    /// The containers to save.
    containers: Vec<Arc<Record>>,
}

impl Remembered {
    /// The changes to write to the store. Nothing is known yet about `untried` engines, so their records stay.
    fn changes(&mut self, known: &[Known], untried: &BTreeSet<String>) -> Vec<Change> {
        let kept = self.kept.get_or_insert_default();
        let mut changes = Vec::new();
        let mut keys = BTreeSet::new();
        for Known { engine, containers } in known {
            let addr = engine.addr();
            let note = || Note {
                engine: addr.to_owned(),
                about: Some(Report::of_engine(&engine.picture()).with_replaced(REPLACED_MAX)),
                container: None,
            };
            changes.extend(change(kept, addr.to_owned(), None, note));
            keys.insert(addr.to_owned());
            for record in containers {
                let key = format!("{addr}.{}", record.container.id);
                let note = || Note {
                    engine: addr.to_owned(),
                    about: None,
                    container: ReportedContainer::of(record),
                };
                changes.extend(change(kept, key.clone(), Some(record), note));
                keys.insert(key);
            }
        }
        let is_over =
            |(key, old): &(&String, &Kept)| !keys.contains(*key) && !untried.contains(&old.engine);
        let over = kept.iter().filter(is_over);
        changes.extend(over.map(|(key, _)| Change { key: key.clone(), write: None }));
        changes
    }

    fn note(&mut self, change: Change) {
        let Some(kept) = &mut self.kept else { return };
        match change.write {
            Some((_, new)) => drop(kept.insert(change.key, new)),
            None => drop(kept.remove(&change.key)),
        }
    }
}

/// The change for this key, if the store has no record of it or a different one.
fn change(
    kept: &mut BTreeMap<String, Kept>,
    key: String,
    made_of: Option<&Arc<Record>>,
    note: impl FnOnce() -> Note,
) -> Option<Change> {
    let old = kept.get_mut(&key);
    if let (Some(old), Some(record)) = (&old, made_of)
        && old.made_of.as_ref().is_some_and(|other| Arc::ptr_eq(other, record))
    {
        return None;
    }
    let note = note();
    let engine = note.engine.clone();
    let text = serde_json::to_string(&note).ok()?;
    let new = Kept { engine, fingerprint: note.fingerprint(), made_of: made_of.cloned() };
    match old {
        Some(old) if old.fingerprint == new.fingerprint => {
            *old = new;
            None
        }
        _ => Some(Change { key, write: Some((text, new)) }),
    }
}

fn read(values: &[String]) -> Vec<Note> {
    values.iter().filter_map(|value| serde_json::from_str(value).ok()).collect()
}

fn key(note: &Note) -> Option<String> {
    let addr = &note.engine;
    match &note.container {
        None => Some(addr.clone()),
        Some(container) => Some(format!("{addr}.{}", container.id()?)),
    }
}

impl Cluster {
    /// Loads the saved state from the store, before discovery lists any engines.
    pub(crate) async fn recall(&self) {
        let Some(records) = self.records.get() else { return };
        loop {
            match records.store.values(&records.engines).await {
                Ok(values) => return self.take_in_notes(read(&values)),
                // Discovery waits for the store, too.
                Err(StoreError::Unavailable { .. }) => tokio::time::sleep(RETRY).await,
                Err(error) => {
                    tracing::warn!("Failed to load the saved state of engines: {error}");
                    return;
                }
            }
        }
    }

    fn take_in_notes(&self, notes: Vec<Note>) {
        let mut engines: BTreeMap<String, Report> = BTreeMap::new();
        let mut containers = Vec::new();
        for note in notes {
            if let Some(about) = note.about {
                engines.insert(note.engine, about);
            } else if let Some(container) = note.container {
                containers.push((note.engine, container));
            }
        }
        for (addr, container) in containers {
            if let Some(engine) = engines.get_mut(&addr) {
                engine.add(container);
            }
        }
        let mut state = self.state.lock();
        let ClusterState { engines: pool, departed, .. } = &mut *state;
        for (addr, told) in engines {
            let Ok(entry) = HostPort::parse(&addr) else { continue };
            match pool.get(&addr).or_else(|| departed.get(&addr)) {
                // An engine that can be reached reports its own state.
                Some(watched) if !watched.engine.is_lost() => {}
                Some(watched) => watched.engine.recall(told),
                None => {
                    // The engine joins the pool as soon as discovery lists it.
                    let watched = Engine::watch_recalled(
                        &entry,
                        self.options.clone(),
                        self.events.clone(),
                        told,
                    );
                    departed.insert(addr, watched);
                }
            }
        }
    }

    /// Saves a user's change to this container. Once this returns, the change survives a change of the primary.
    ///
    /// # Errors
    /// [`NotRemembered`], if the store was unavailable until another manager may have become the primary.
    pub(crate) async fn remember(&self, changed: &Found) -> Result<(), NotRemembered> {
        if !is_moved(changed) {
            return Ok(());
        }
        self.persist().await
    }

    /// Waits until the store has all changes.
    pub(super) async fn persist(&self) -> Result<(), NotRemembered> {
        let leadership = &self.options.leadership;
        let term = leadership.term().ok_or(NotRemembered)?;
        loop {
            let is_saved = self.save_engines().await && self.save_intents().await;
            if leadership.term() != Some(term) {
                return Err(NotRemembered);
            }
            if is_saved {
                return Ok(());
            }
            tokio::time::sleep(RETRY_SOON).await;
        }
    }

    /// Whether this manager is the primary, and has read what its predecessors left in the store.
    pub(super) fn is_in_charge(&self) -> bool {
        let term = self.options.leadership.term();
        term.is_some() && (self.records.get().is_none() || self.state.lock().loaded_term == term)
    }

    /// Waits until this manager [is in charge](Self::is_in_charge).
    pub(crate) async fn take_charge(&self) -> Result<(), NotRemembered> {
        if self.is_in_charge() { Ok(()) } else { self.persist().await }
    }

    /// Writes all changes to the store, if there is one and this manager is the primary. Returns whether everything is
    /// saved.
    pub(super) async fn save_engines(&self) -> bool {
        let Some(records) = self.records.get() else { return true };
        let mut remembered = self.remembered.lock().await;
        let saved = self.try_save_engines(records, &mut remembered).await;
        if let Err(error) = &saved {
            // Discovery logs that the store is unavailable.
            tracing::debug!("Failed to save the state of engines in {}: {error}", records.engines);
        }
        saved.unwrap_or_default()
    }

    async fn try_save_engines(
        &self,
        records: &Records,
        remembered: &mut Remembered,
    ) -> Result<bool, StoreError> {
        let leadership = &self.options.leadership;
        let term = leadership.term();
        if term.is_none() {
            remembered.kept = None;
            return Ok(false);
        }
        if remembered.kept.is_none() || self.state.lock().loaded_term != term {
            // The previous primary may have known more about engines that this one can't reach.
            let values = records.store.values(&records.engines).await?;
            // The watch on the intents may lag behind, or be broken.
            let intents = records.store.values(&records.intents).await?;
            self.take_in_notes(read(&values));
            let kept = read(&values).into_iter().filter_map(|note| {
                let key = key(&note)?;
                let engine = note.engine.clone();
                Some((key, Kept { engine, fingerprint: note.fingerprint(), made_of: None }))
            });
            remembered.kept = Some(kept.collect());
            let mut state = self.state.lock();
            state.intents.load(&intents);
            state.loaded_term = term;
        }
        if self.state.lock().first_look.is_undiscovered() {
            return Ok(false);
        }
        let (known, untried) = self.known();
        let write = |change: Change| async move {
            let path = format!("{}/{}", records.engines, change.key);
            if !leadership.is_primary() {
                return Ok::<_, StoreError>(None);
            }
            match &change.write {
                Some((text, _)) => records.store.put(&path, text).await?,
                None => records.store.remove(&path).await?,
            }
            Ok(Some(change))
        };
        // Write the new copy's record before removing the record of the container that it replaces.
        let changes = remembered.changes(&known, &untried);
        let (new, over): (Vec<_>, Vec<_>) =
            changes.into_iter().partition(|change| change.write.is_some());
        for changes in [new, over] {
            let mut written = futures::stream::iter(changes).map(&write).buffer_unordered(WRITES);
            while let Some(change) = written.next().await {
                let Some(change) = change? else { return Ok(false) };
                remembered.note(change);
            }
        }
        Ok(true)
    }

    /// Engines with their containers to save, and the addresses of engines that were not tried yet.
    fn known(&self) -> (Vec<Known>, BTreeSet<String>) {
        let engines: Vec<Arc<Engine>> = {
            let state = self.state.lock();
            let all = state.engines.values().chain(state.departed.values());
            all.map(|watched| watched.engine.clone()).collect()
        };
        let mut known = Vec::new();
        let mut untried = BTreeSet::new();
        let mut room = CONTAINERS_MAX;
        for engine in engines {
            if !engine.is_healthy() && !engine.is_lost() {
                untried.insert(engine.addr().to_owned());
                continue;
            }
            let is_lost = engine.is_lost();
            let all = engine.picture().containers;
            let all = all.values().filter(|record| record.bytes <= CONTAINER_BYTES_MAX).cloned();
            let (moved, others): (Vec<_>, Vec<_>) =
                all.partition(|record| record.wishes.is_rescheduled());
            let others = others.into_iter().filter(|_| is_lost);
            let containers: Vec<_> = moved.into_iter().chain(others).take(room).collect();
            room -= containers.len();
            known.push(Known { engine, containers });
        }
        (known, untried)
    }
}
