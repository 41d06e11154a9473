//! Remembers which engine a build runs on: the client's later requests for the build must go there too.
//!
//! The requests of the buildx plugin don't say which build they belong to, so they all go to one engine.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::engine::Engine;
use crate::scheduler::PlacementError;

/// How long a build is remembered, and how many are.
const KEPT: Duration = Duration::from_secs(3600);
const BUILDS_MAX: usize = 10_000;
/// How long before its build a related request may arrive.
pub(super) const START_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a session waits for its build if the plugin, which never announces one, has connected lately.
const PLUGIN_TIMEOUT: Duration = Duration::from_millis(200);
const LATELY: Duration = Duration::from_secs(60);

/// The engine of a build, or why there is none.
pub(super) type Place = Result<Arc<Engine>, PlacementError>;

/// Engines by the identifiers of builds and their sessions.
#[derive(Debug, Default)]
pub(super) struct BuildNodes {
    known: Mutex<BTreeMap<String, (Place, Instant)>>,
    more: Notify,
    /// The plugin's engine, and when the plugin last connected.
    plugin: Mutex<Option<(Arc<Engine>, Instant)>>,
}

impl BuildNodes {
    /// Records where the build or session with this identifier runs.
    pub(super) fn note(&self, id: &str, place: &Place) {
        let now = Instant::now();
        {
            let mut known = self.known.lock();
            known.retain(|_, (_, at)| now.duration_since(*at) < KEPT);
            if known.len() >= BUILDS_MAX {
                known.clear();
            }
            known.insert(id.to_owned(), (place.clone(), now));
        }
        self.more.notify_waiters();
    }

    /// The engine for a connection of the plugin. It stays the same while it is among the candidates, which come best
    /// first.
    pub(super) fn for_plugin(&self, candidates: &[Arc<Engine>]) -> Option<Arc<Engine>> {
        let mut plugin = self.plugin.lock();
        let earlier =
            plugin.as_ref().map(|(engine, _)| engine).filter(|it| is_among(it, candidates));
        let engine = earlier.or(candidates.first())?.clone();
        *plugin = Some((engine.clone(), Instant::now()));
        Some(engine)
    }

    /// The engine of a session's build, or else that of the plugin.
    pub(super) async fn for_session(&self, id: &str) -> Option<Place> {
        let plugin = self.plugin.lock().clone();
        let is_likely = plugin.as_ref().is_some_and(|(_, at)| at.elapsed() < LATELY);
        let found = self.find(id, if is_likely { PLUGIN_TIMEOUT } else { START_TIMEOUT }).await;
        found.or_else(|| {
            let place = Ok(plugin?.0);
            self.note(id, &place);
            Some(place)
        })
    }

    /// The engine that a session has gone to before its build arrived, if it is among the candidates.
    pub(super) fn of_session(&self, id: &str, candidates: &[Arc<Engine>]) -> Option<Arc<Engine>> {
        self.known.lock().get(id)?.0.clone().ok().filter(|engine| is_among(engine, candidates))
    }

    /// Waits until the engine is known; none if that takes too long.
    pub(super) async fn find(&self, id: &str, timeout: Duration) -> Option<Place> {
        let waiting = async {
            loop {
                let more = self.more.notified();
                tokio::pin!(more);
                // Register before looking, so that no notification is missed.
                more.as_mut().enable();
                let known = self.known.lock().get(id).map(|(place, _)| place.clone());
                if let Some(place) = known {
                    return place;
                }
                more.await;
            }
        };
        tokio::time::timeout(timeout, waiting).await.ok()
    }
}

fn is_among(engine: &Arc<Engine>, candidates: &[Arc<Engine>]) -> bool {
    candidates.iter().any(|candidate| Arc::ptr_eq(candidate, engine))
}
