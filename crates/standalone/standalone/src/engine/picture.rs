//! What a manager knows about one engine.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::{Instant, SystemTime};

use super::{Health, ImageRecord, Record, Specs, Verbatim};
use crate::scheduler::Node;

/// What is known about an engine; cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Picture {
    pub(crate) health: Health,
    pub(crate) specs: Arc<Specs>,
    /// Changed only by [`Picture::put`] and [`Picture::forget`].
    pub(crate) containers: imbl::OrdMap<String, Arc<Record>>,
    /// Total size of the engine's answers about its containers.
    container_bytes: usize,
    pub(crate) images: Arc<Vec<ImageRecord>>,
    pub(crate) networks: Arc<Vec<Verbatim>>,
    pub(crate) volumes: Arc<Vec<Verbatim>>,
    /// Names of replaced containers by their identifiers. Containers that share something with them still refer to them
    /// by these identifiers.
    replaced: imbl::OrdMap<String, String>,
    /// Last start times of the replaced containers that were not supposed to run.
    at_rest: imbl::OrdMap<String, String>,
    /// The identifier of the engine's default bridge when its containers were read. It changes with each engine start.
    pub(super) bridge: String,
    /// Whether the store provided the engine's state from before this manager started.
    pub(super) is_recalled: bool,
    /// How often another manager or the store provided the engine's state.
    pub(super) times_told: u64,
    /// Failures since the engine last answered.
    pub(crate) failures: u32,
    /// When the engine became unhealthy, if it is.
    pub(crate) lost_since: Option<Instant>,
    /// When the engine last became healthy.
    pub(crate) back_at: Option<SystemTime>,
    /// Changes may have been missed, so everything has to be read again.
    pub(super) is_stale: bool,
    /// The last error; empty after a success.
    pub(crate) error: String,
    pub(crate) updated_at: SystemTime,
    /// The scheduler's view of this picture, cached until the picture changes.
    pub(super) view: Option<Arc<SchedulingView>>,
}

/// An engine as the scheduler sees it. Cached, because the scheduler looks at all engines for each container.
#[derive(Debug)]
pub(crate) struct SchedulingView {
    pub(crate) node: Arc<Node>,
    /// The names of its containers, each with its leading slash.
    pub(crate) names: HashSet<String>,
}

/// Maximum number of replaced containers to remember.
const REPLACED_MAX: usize = 10_000;
/// Maximum total size of an engine's answers about its containers.
const CONTAINER_BYTES_MAX: usize = 128 << 20;

impl Picture {
    pub(super) fn blank() -> Self {
        Self {
            health: Health::Pending,
            specs: Arc::default(),
            containers: imbl::OrdMap::new(),
            container_bytes: 0,
            images: Arc::default(),
            networks: Arc::default(),
            volumes: Arc::default(),
            replaced: imbl::OrdMap::new(),
            at_rest: imbl::OrdMap::new(),
            bridge: String::new(),
            is_recalled: false,
            times_told: 0,
            failures: 0,
            lost_since: None,
            back_at: None,
            is_stale: false,
            error: String::new(),
            updated_at: SystemTime::now(),
            view: None,
        }
    }

    /// Forgets everything about the engine.
    pub(super) fn begin_anew(&mut self) {
        *self = Self::blank();
    }

    /// Memory in bytes, and processors, that the containers reserve.
    pub(crate) fn used(&self) -> (i64, i64) {
        self.containers.values().fold((0, 0), |(memory, cpus): (i64, i64), record| {
            let container = &record.container;
            (memory.saturating_add(container.memory), cpus.saturating_add(container.cpus))
        })
    }

    /// Number of containers in each state.
    pub(crate) fn count(&self) -> BTreeMap<&'static str, usize> {
        let mut counts = BTreeMap::new();
        for record in self.containers.values() {
            *counts.entry(record.run.name()).or_default() += 1;
        }
        counts
    }

    /// Adds or updates a container. Returns false if the size limit is exceeded.
    pub(crate) fn put(&mut self, record: impl Into<Arc<Record>>) -> bool {
        let record = record.into();
        self.forget(&record.container.id);
        if self.container_bytes + record.bytes > CONTAINER_BYTES_MAX {
            return false;
        }
        self.container_bytes += record.bytes;
        if record.run.is_up() {
            self.replaced.remove(&record.container.id);
            self.at_rest.remove(&record.container.id);
        }
        self.containers.insert(record.container.id.clone(), record);
        true
    }

    /// Removes a container.
    pub(crate) fn forget(&mut self, id: &str) {
        if let Some(record) = self.containers.remove(id) {
            self.container_bytes -= record.bytes;
        }
    }

    /// Removes a container that another engine has replaced.
    pub(crate) fn replace(&mut self, id: &str) {
        if let Some(record) = self.containers.get(id)
            && self.replaced.len() < REPLACED_MAX
        {
            self.replaced.insert(id.to_owned(), record.name().to_owned());
            if !record.should_run() {
                self.at_rest.insert(id.to_owned(), record.state.started_at.clone());
            }
        }
        self.forget(id);
    }

    /// The replaced containers, and the start times of those that were not supposed to run, for other managers.
    pub(super) fn replaced(&self) -> [BTreeMap<String, String>; 2] {
        [&self.replaced, &self.at_rest]
            .map(|map| map.iter().map(|(id, text)| (id.clone(), text.clone())).collect())
    }

    /// Sets the replaced containers as another manager or the store knows them.
    pub(super) fn set_replaced(&mut self, told: [BTreeMap<String, String>; 2]) {
        [self.replaced, self.at_rest] =
            told.map(|map| map.into_iter().take(REPLACED_MAX).collect());
    }

    /// Whether another engine replaced this container while it was not supposed to run, with no start here since.
    pub(super) fn was_at_rest(&self, id: &str, started_at: &str) -> bool {
        self.at_rest.get(id).is_some_and(|known| known == started_at)
    }

    /// Whether another engine has replaced this container since it last ran here.
    pub(crate) fn was_replaced(&self, id: &str) -> bool {
        self.replaced.contains_key(id)
    }

    /// The name of the container that has or had this identifier here. The first twelve characters are enough.
    pub(crate) fn name_of(&self, id: &str) -> Option<String> {
        if id.len() < 12 || !id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return None;
        }
        let begin = id.to_owned();
        let known = self.containers.range(begin.clone()..).next();
        let known = known.map(|(own, record)| (own, record.name().to_owned()));
        let replaced = self.replaced.range(begin..).next();
        let replaced = replaced.map(|(own, name)| (own, name.clone()));
        let mut found = known.into_iter().chain(replaced).filter(|(own, _)| own.starts_with(id));
        found.next().map(|(_, name)| name)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn containers_that_were_replaced_are_known_by_name() {
        let mut picture = Picture::blank();
        let id = |begin: &str| format!("{begin:0<64}");
        for (begin, names) in [("a1", json!(["/app/db", "/db"])), ("a2", json!(["/web"]))] {
            picture.put(Record::unread(json!({"Id": id(begin), "Names": names})));
        }
        picture.replace(&id("a1"));
        assert_eq!(picture.containers.len(), 1);
        for (wanted, expect) in [
            (&*id("a1"), Some("db")),
            (&id("a1")[..12], Some("db")),
            (&id("a2"), Some("web")),
            (&id("a3"), None),
            // These are names, not identifiers.
            ("a1", None),
            ("databases-of-all", None),
        ] {
            assert_eq!(picture.name_of(wanted).as_deref(), expect, "{wanted}");
        }
    }
}
