//! Records the last command that users gave to a container, for copies that missed it. After a network partition, an
//! engine may still run a container that was stopped or removed elsewhere in the meantime. An engine that hung may
//! create a container after its client was told that the creation failed.
//!
//! A command is recorded before it is sent, because its answer may never come. Managers with a store keep the records
//! there, so that they outlive a primary. The latest record of a container counts.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use super::reschedule::{is_moved, swarm_id};
use super::{Cluster, Found, NotRemembered};
use swarm_kv::{Store, StoreError};

/// Once all engines have answered for this long, each container exists once, and no copy has missed a command.
const SETTLED: Duration = Duration::from_secs(180);
/// An intent is kept at least this long, since its engine may have failed without anybody noticing yet.
const AGE_MIN: Duration = Duration::from_secs(60);
/// An engine that answers again carries out the starts that it was sent earlier within this time.
const LATE_START: Duration = Duration::from_secs(30);
/// The maximum number of intents. Beyond it, the oldest are dropped.
const INTENTS_MAX: usize = 10_000;
/// An intent with a longer Swarm ID and name is not saved: if the store refused it, it would hold up all others.
const SUBJECT_BYTES_MAX: usize = 4096;
/// How often to retry an unavailable store.
const RETRY: Duration = Duration::from_secs(1);

/// The last command that a user gave to a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Intent {
    /// The container's Swarm ID.
    id: String,
    /// The container's name. The Swarm ID alone is not enough: a committed image may carry it into another container.
    /// Empty if the engine chooses the name.
    name: String,
    /// The copy that the command was sent to, by its ID on its engine.
    container: String,
    deed: Deed,
    /// Time of the command, in milliseconds since 1970.
    at: u64,
    /// When a user last stopped the container, if that was before `at`.
    #[serde(default)]
    stopped_at: Option<u64>,
}

/// What happened to a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Deed {
    /// It was created or started, or a command was refused. This cancels the intent before it.
    Wanted,
    Stopped,
    /// All copies have to go.
    Removing,
    /// One copy is gone or has another name, and the others have to go.
    Removed,
    /// Its creation has not succeeded. If it was created all the same and a user starts it, it is kept.
    NotMade,
}

/// What to do with a copy because of an intent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    Remove,
    Stop,
    /// The copy does not run, or its engine is lost: it counts as stopped by its user.
    Rest,
}

/// The state of a copy that matters here.
#[derive(Debug, Clone, Copy)]
pub(super) struct Verbatim<'t> {
    /// Its ID on its engine.
    pub(super) container: &'t str,
    pub(super) answers: bool,
    pub(super) is_up: bool,
    pub(super) is_interrupted: bool,
    /// It was created, but never started.
    pub(super) is_new: bool,
    /// When it was last started, by the manager's clock.
    pub(super) started: Option<SystemTime>,
    /// When its engine last began to answer.
    pub(super) back_at: Option<SystemTime>,
}

impl Intent {
    pub(super) fn new(id: &str, name: &str, container: &str, deed: Deed, at: SystemTime) -> Self {
        let [id, name, container] = [id, name, container].map(str::to_owned);
        Self { id, name, container, deed, at: milliseconds(at), stopped_at: None }
    }

    fn of(found: &Found, deed: Deed) -> Self {
        let record = &found.record;
        Self::new(swarm_id(found), record.name(), &record.container.id, deed, SystemTime::now())
    }

    /// Keeps the time of an earlier stop: a copy that missed it may still carry it out, and so must not be the one that
    /// stays.
    pub(super) fn after(self, earlier: Option<&Self>) -> Self {
        let stopped_at = earlier.filter(|_| self.deed == Deed::Wanted).and_then(Self::last_stop);
        Self { stopped_at, ..self }
    }

    fn last_stop(&self) -> Option<u64> {
        self.stopped_at.or((self.deed == Deed::Stopped).then_some(self.at))
    }

    fn subject(&self) -> Key {
        (self.id.clone(), self.name.clone())
    }

    /// Each intent has its own key, because a store may report only the first value of a key.
    fn key(&self) -> String {
        // Clients choose both, and no engine may have checked them yet.
        let is_plain = |c: &char| c.is_ascii_alphanumeric() || "_.-".contains(*c);
        let key = format!("{:014}.{}.{}", self.at, self.id, self.name);
        key.chars().filter(is_plain).take(SUBJECT_BYTES_MAX).collect()
    }

    /// Whether the command was sent to this copy.
    pub(super) fn was_sent_to(&self, container: &str) -> bool {
        self.container == container
    }

    /// What this copy still has to do because of this intent.
    pub(super) fn order(&self, copy: Verbatim<'_>) -> Option<Order> {
        let is_other = !self.was_sent_to(copy.container);
        let stopped_at = match self.deed {
            // A start that the copy's engine carries out late was sent before the stop.
            Deed::Stopped if is_other => {
                self.last_stop().max(copy.back_at.map(|at| milliseconds(at + LATE_START)))?
            }
            Deed::Stopped => self.last_stop()?,
            Deed::Wanted => self.last_stop().filter(|_| is_other)?,
            Deed::Removing => return Some(Order::Remove),
            Deed::Removed => return is_other.then_some(Order::Remove),
            Deed::NotMade => return copy.is_new.then_some(Order::Remove),
        };
        // A later start overrides the stop.
        let is_older = copy.started.is_none_or(|started| milliseconds(started) < stopped_at);
        match (copy.is_up, copy.answers) {
            _ if !is_older => None,
            // The copy that got the command may take as long as its user allowed.
            (true, true) => is_other.then_some(Order::Stop),
            (true, false) => Some(Order::Rest),
            (false, _) => copy.is_interrupted.then_some(Order::Rest),
        }
    }
}

fn milliseconds(time: SystemTime) -> u64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

type Key = (String, String);

/// The recorded intents, by the containers' Swarm IDs and names.
#[derive(Debug, Default)]
pub(super) struct Intents {
    noted: BTreeMap<Key, Intent>,
    /// Changes not yet in the store: intents to write, or to remove.
    unsaved: BTreeMap<String, Option<Intent>>,
    /// Since when all engines have answered.
    whole_since: Option<Instant>,
}

impl Intents {
    fn note(&mut self, mut intent: Intent) {
        let key = intent.subject();
        // The earlier intent stays in the store until the store reports this one.
        if let Some(earlier) = self.noted.remove(&key) {
            intent.at = intent.at.max(earlier.at.saturating_add(1));
        }
        if self.noted.len() >= INTENTS_MAX
            && let Some((oldest, _)) = self.noted.iter().min_by_key(|(_, intent)| intent.at)
        {
            let oldest = oldest.clone();
            self.forget(&oldest);
        }
        self.unsaved.insert(intent.key(), Some(intent.clone()));
        self.noted.insert(key, intent);
    }

    fn forget(&mut self, key: &Key) {
        if let Some(intent) = self.noted.remove(key) {
            self.unsaved.insert(intent.key(), None);
        }
    }

    /// Takes in the intents in the store. The primary keeps its own, because the store's report may be older, and
    /// removes those from the store that later ones have replaced.
    fn take_in(&mut self, values: &[String], is_in_charge: bool) {
        let told = values.iter().filter_map(|value| serde_json::from_str::<Intent>(value).ok());
        let mut told: Vec<Intent> =
            told.filter(|intent| self.unsaved.get(&intent.key()) != Some(&None)).collect();
        told.sort_by_key(|intent| intent.at);
        let mut latest = BTreeMap::new();
        for intent in told {
            if let Some(replaced) = latest.insert(intent.subject(), intent)
                && is_in_charge
            {
                self.unsaved.insert(replaced.key(), None);
            }
        }
        if !is_in_charge {
            self.noted.clear();
        }
        for intent in latest.into_values().chain(self.unsaved.values().flatten().cloned()) {
            if self.noted.get(&intent.subject()).is_none_or(|known| known.at < intent.at) {
                self.noted.insert(intent.subject(), intent);
            }
        }
    }

    /// Begins a term as the primary with the intents in the store.
    pub(super) fn load(&mut self, values: &[String]) {
        self.resign();
        self.take_in(values, false);
    }

    /// Drops the unsaved changes of a term that is over: their users got an error. Only this manager knows of its
    /// failed creations.
    fn resign(&mut self) {
        self.unsaved
            .retain(|_, intent| intent.as_ref().is_some_and(|one| one.deed == Deed::NotMade));
    }

    fn is_settled(&self, now: Instant) -> bool {
        self.whole_since.is_some_and(|since| now.saturating_duration_since(since) >= SETTLED)
    }
}

/// A store, and the paths where managers keep the records that outlive them.
#[derive(Debug)]
pub(crate) struct Records {
    pub(crate) store: Arc<dyn Store>,
    /// The last commands that users gave to containers.
    pub(crate) intents: String,
    /// The [state of engines](super::saved_engines).
    pub(crate) engines: String,
}

impl Records {
    async fn write(&self, key: &str, intent: Option<&Intent>) -> Result<(), StoreError> {
        let path = format!("{}/{key}", self.intents);
        match intent {
            Some(intent) if intent.id.len() + intent.name.len() > SUBJECT_BYTES_MAX => Ok(()),
            // Serialization can't fail: an intent is only text and numbers.
            Some(intent) => {
                self.store.put(&path, &serde_json::to_string(intent).unwrap_or_default()).await
            }
            None => self.store.remove(&path).await,
        }
    }
}

impl Cluster {
    /// Records a user's command for this container, and waits until it is saved.
    pub(crate) async fn note_intent(&self, found: &Found, deed: Deed) -> Result<(), NotRemembered> {
        let earlier = self.intent(found);
        let is_needed = match (deed, &earlier) {
            (Deed::Wanted, Some(earlier)) => earlier.deed != deed || earlier.stopped_at.is_some(),
            (Deed::Wanted, None) => false,
            _ => is_moved(found),
        };
        if !is_needed {
            return Ok(());
        }
        self.record(Intent::of(found, deed).after(earlier.as_ref())).await
    }

    /// Goes back to the `earlier` intent, because the engine refused the command.
    pub(crate) async fn retract_intent(
        &self,
        found: &Found,
        earlier: Option<Intent>,
    ) -> Result<(), NotRemembered> {
        if !is_moved(found) {
            return Ok(());
        }
        let earlier = earlier.unwrap_or_else(|| Intent::of(found, Deed::Wanted));
        let name = found.record.name().to_owned();
        self.record(Intent { name, stopped_at: earlier.last_stop(), ..earlier }).await
    }

    /// Records that a creation failed, although engines may have created the container or may still do so. It is
    /// written to the store [later](Self::save_intents).
    pub(super) fn note_not_made(&self, id: &str, name: &str) {
        self.state.lock().intents.note(Intent::new(id, name, "", Deed::NotMade, SystemTime::now()));
    }

    /// Cancels the intent for this Swarm ID and name, if there is one: a user has given that name to a container.
    pub(crate) async fn cancel_intent(&self, id: &str, name: &str) -> Result<(), NotRemembered> {
        let intent = Intent::new(id, name, "", Deed::Wanted, SystemTime::now());
        if !self.state.lock().intents.noted.contains_key(&intent.subject()) {
            return Ok(());
        }
        self.record(intent).await
    }

    pub(super) async fn record(&self, intent: Intent) -> Result<(), NotRemembered> {
        // A manager that was suspended must not overrule what users have told its successor.
        if !self.is_in_charge() {
            return Err(NotRemembered);
        }
        self.state.lock().intents.note(intent);
        self.persist().await
    }

    /// Whether a user has removed the container, so that this copy is about to go.
    pub(super) fn is_removed(&self, found: &Found) -> bool {
        self.intent(found).is_some_and(|intent| intent.deed != Deed::NotMade)
            && self.order(found) == Some(Order::Remove)
    }

    /// The last command for this container, if copies may have missed it.
    pub(crate) fn intent(&self, found: &Found) -> Option<Intent> {
        let state = self.state.lock();
        if state.intents.noted.is_empty() {
            return None;
        }
        let key = (swarm_id(found).to_owned(), found.record.name().to_owned());
        let nameless = || (key.0.clone(), String::new());
        let noted = &state.intents.noted;
        noted.get(&key).or_else(|| noted.get(&nameless())).cloned()
    }

    /// Checks whether all engines answer. The primary drops intents once no copy can have missed one.
    pub(super) fn look_whole(&self, now: Instant, is_primary: bool) {
        let engines = self.engines();
        let is_whole = !engines.is_empty() && engines.iter().all(|engine| engine.is_healthy());
        let intents = &mut self.state.lock().intents;
        intents.whole_since = intents.whole_since.or(Some(now)).filter(|_| is_whole);
        if is_primary && intents.is_settled(now) {
            let limit = milliseconds(SystemTime::now() - AGE_MIN);
            let old = intents.noted.values().filter(|intent| intent.at < limit);
            let keys: Vec<Key> = old.map(Intent::subject).collect();
            keys.iter().for_each(|key| intents.forget(key));
        }
    }

    /// Writes unsaved changes to the store, if there is one. Returns whether everything is saved.
    pub(super) async fn save_intents(&self) -> bool {
        // One writer at a time, so that concurrent requests do not all write each other's intents.
        let _writer = self.remembered.lock().await;
        if !self.is_in_charge() {
            self.state.lock().intents.resign();
        }
        let unsaved = self.state.lock().intents.unsaved.clone();
        for (key, intent) in unsaved {
            if let Some(records) = self.records.get()
                && let Err(error) = records.write(&key, intent.as_ref()).await
            {
                // Discovery logs that the store is unavailable.
                tracing::debug!("Failed to save user commands in the store: {error}");
                return false;
            }
            let unsaved = &mut self.state.lock().intents.unsaved;
            if unsaved.get(&key) == Some(&intent) {
                unsaved.remove(&key);
            }
        }
        true
    }
}

/// Keeps the store and this manager in sync, forever.
pub(crate) async fn share(cluster: Arc<Cluster>) {
    let Some(records) = cluster.records.get() else { return };
    let follow = async {
        loop {
            let tell = &mut |values: Vec<String>, _| {
                let is_in_charge = cluster.is_in_charge();
                cluster.state.lock().intents.take_in(&values, is_in_charge);
            };
            // Discovery logs that the store is unavailable.
            let _ = records.store.follow(&records.intents, tell).await;
            tokio::time::sleep(RETRY).await;
        }
    };
    let save = async {
        loop {
            tokio::time::sleep(RETRY).await;
            // An intent is dropped only after its effects are saved.
            cluster.save_engines().await;
            cluster.save_intents().await;
        }
    };
    tokio::join!(follow, save);
}
