//! The pool of engines: its members, their containers, and the placement of new ones.
//!
//! Mirrors docker/swarm's `cluster/swarm`.

mod choose;
mod create;
mod endpoints;
mod initial_scan;
mod intents;
mod late_creates;
mod locks;
mod lookup;
mod name_conflicts;
mod networks;
pub(crate) mod reschedule;
mod saved_engines;
mod unregistered;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use crate::discovery::{Absence, HostPort};
use crate::engine::{Engine, EngineOptions, EventHub, Watched};
use crate::scheduler::Scheduler;
use choose::Pending;
use intents::Intents;
use late_creates::Strays;
use parking_lot::Mutex;
use saved_engines::Remembered;
use unregistered::Unnamed;

pub(crate) use create::{CreateError, Creation};
pub(crate) use initial_scan::NotDiscovered;
pub(crate) use intents::{Deed, Records, share};
pub(crate) use locks::UserLock;
pub(crate) use lookup::{Found, Unclear};
pub(crate) use networks::Network;
pub(crate) use reschedule::{is_moved, swarm_id};
pub(crate) use saved_engines::NotRemembered;

/// The pool of engines.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) scheduler: Scheduler,
    /// How many times a failed creation is retried (`swarm.createretry`).
    pub(crate) create_retry: u32,
    options: EngineOptions,
    state: Mutex<ClusterState>,
    next_pending: AtomicU64,
    /// Events from all engines.
    pub(crate) events: Arc<EventHub>,
    /// Where managers with a store keep the records that outlive them.
    pub(crate) records: OnceLock<Records>,
    /// The engine records in the store. Writers hold this lock, so that older data never overwrites newer data.
    remembered: tokio::sync::Mutex<Remembered>,
}

#[derive(Debug, Default)]
struct ClusterState {
    /// By address.
    engines: BTreeMap<String, Watched>,
    first_look: initial_scan::InitialScan,
    /// Why discovery has failed, if it has not listed the engines since.
    discovery_error: Option<String>,
    /// Containers being created, by reservation number.
    pending: BTreeMap<u64, Pending>,
    unnamed: Unnamed,
    /// Engines that left the pool, by address. They are kept while they have containers that may have to be
    /// rescheduled.
    departed: BTreeMap<String, Watched>,
    strays: Strays,
    intents: Intents,
    /// The last term as the primary in which this manager read the store.
    loaded_term: Option<u64>,
    locks: locks::Locks,
    /// When a replica on another machine last asked about an engine that it does not reach.
    witnessed_at: Option<Instant>,
}

impl Cluster {
    /// Creates an empty pool.
    pub(crate) fn new(scheduler: Scheduler, options: EngineOptions, create_retry: u32) -> Self {
        Self {
            scheduler,
            create_retry,
            options,
            state: Mutex::default(),
            next_pending: AtomicU64::new(0),
            events: Arc::default(),
            records: OnceLock::new(),
            remembered: tokio::sync::Mutex::default(),
        }
    }

    /// Sets the engines that discovery lists. Any others count as expired.
    pub(crate) fn set_engines(&self, entries: &[HostPort]) {
        self.name_engines(entries, Absence::Expired);
    }

    /// Sets the engines that discovery lists now. Engines already in the pool are not disturbed. Engines that are no
    /// longer listed [stay for a while](unregistered), depending on why they are missing.
    pub(crate) fn name_engines(&self, entries: &[HostPort], absence: Absence) {
        self.take_in(entries, absence);
        self.let_go(Instant::now());
    }

    fn take_in(&self, entries: &[HostPort], absence: Absence) {
        let mut state = self.state.lock();
        state.first_look.discovered();
        state.discovery_error = None;
        let ClusterState { engines, unnamed, departed, .. } = &mut *state;
        let named = entries.iter().map(HostPort::to_string).collect();
        unnamed.note(Instant::now(), engines.keys(), &named, absence);
        for entry in entries {
            engines.entry(entry.to_string()).or_insert_with_key(|addr| {
                match departed.remove(addr) {
                    Some(watched) => {
                        watched.engine.set_member(true);
                        watched
                    }
                    None => Engine::watch(entry, self.options.clone(), self.events.clone()),
                }
            });
        }
    }

    /// Notes why discovery can't list the engines.
    pub(crate) fn note_discovery_error(&self, error: &str) {
        self.state.lock().discovery_error = Some(error.to_owned());
    }

    /// Why discovery can't list the engines at present.
    pub(crate) fn discovery_error(&self) -> Option<String> {
        self.state.lock().discovery_error.clone()
    }

    /// The engines, ordered by address.
    pub(crate) fn engines(&self) -> Vec<Arc<Engine>> {
        self.state.lock().engines.values().map(|watched| watched.engine.clone()).collect()
    }
}
