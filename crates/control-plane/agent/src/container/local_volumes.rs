//! Carries out the leader's orders for the local volumes of a slot (`swarm.volumes`).
//!
//! The leader knows which copy of the volumes is the current one. This node makes sure that a task gets that copy or
//! none, and that one task at a time uses it. The crate `slot-copies` decides, and `disk` applies that to the engine's
//! volumes. `task` takes one task through its steps. `moving` runs the passes of a move, whose two ends are `incoming`
//! and `outgoing`. `errand` serves the commands of `swarm volume`, and `standby` makes and receives standby copies.
//! `leases` stops a slot that may have failed over.
//!
//! `job` takes a task of a backup or a restore through its steps. `snapshot` makes the copy that a backup reads, and
//! `restored` stores what a restore has written. `contents` measures both, and `room` keeps them from filling the disk.

mod contents;
mod disk;
mod errand;
mod error;
mod incoming;
mod job;
mod leases;
mod moving;
mod outgoing;
mod restored;
mod room;
mod snapshot;
mod standby;
mod task;

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use swarm_engine::Engine;
use swarm_engine::volume::VolumeStore;
use swarm_peer::Peers;
use swarm_slot_copies::node::Order;
use tokio::sync::{Mutex, OwnedMutexGuard};

pub(super) use self::disk::to_volume;
use self::error::VolumeError;
pub(crate) use self::job::JobData;
pub use self::job::{StateRequest, StateRequests};
pub use self::leases::Leases;
pub(crate) use self::task::{SlotVolumes, Turn};
use super::spec::LABEL_PREFIX;

/// How long the other end of a move may be silent. A sender flushes its file system before each pass.
const PATIENCE: Duration = Duration::from_secs(120);
/// How often to look whether a container has released a volume, which no event announces.
const RELEASE_INTERVAL: Duration = Duration::from_millis(20);

/// Keeps other tasks and handovers from a slot's volumes. A thread that changes them holds a clone, since it continues
/// when its caller is cancelled.
type SlotLock = Arc<[OwnedMutexGuard<()>]>;

/// The local volumes of all slots on this node. Clones share them.
#[derive(Clone)]
pub(crate) struct LocalVolumes {
    engine: Engine,
    peers: Peers,
    leases: Leases,
    standbys: Arc<standby::Standbys>,
    locks: Arc<parking_lot::Mutex<HashMap<String, Weak<Mutex<()>>>>>,
}

impl LocalVolumes {
    pub(crate) fn new(engine: Engine, peers: Peers) -> Self {
        let leases = Leases::new(engine.clone(), peers.clone());
        Self { engine, peers, leases, standbys: Arc::default(), locks: Arc::default() }
    }

    fn store(&self) -> &VolumeStore {
        self.engine.volumes().local()
    }

    /// Locks all slots of an order.
    async fn lock(&self, order: &Order) -> SlotLock {
        self.lock_slots(order.records().map(|data| &data.slot).collect()).await
    }

    /// The slots are sorted, so that two callers can't wait for each other.
    async fn lock_slots(&self, slots: BTreeSet<&String>) -> SlotLock {
        let mut guards = Vec::new();
        for slot in slots {
            guards.push(self.mutex(slot).lock_owned().await);
        }
        guards.into()
    }

    fn mutex(&self, slot: &str) -> Arc<Mutex<()>> {
        let mut locks = self.locks.lock();
        locks.retain(|_, lock| lock.strong_count() > 0);
        let lock = locks.get(slot).and_then(Weak::upgrade).unwrap_or_default();
        locks.insert(slot.to_owned(), Arc::downgrade(&lock));
        lock
    }

    /// Changes a slot's volumes on a thread that may wait for the disk.
    async fn change<T: Send + 'static>(
        &self,
        lock: &SlotLock,
        order: &Order,
        work: fn(&Self, &Order) -> Result<T, VolumeError>,
    ) -> Result<T, VolumeError> {
        let held = (self.clone(), order.clone(), lock.clone());
        tokio::task::spawn_blocking(move || {
            let (volumes, order, _lock) = held;
            work(&volumes, &order)
        })
        .await?
    }

    /// The name of a container, and its slot if it is that of a task.
    fn user(&self, container_id: &str) -> (String, Option<String>) {
        let container = self.engine.inspect(container_id).unwrap_or_default();
        let name = container.name.as_deref().unwrap_or(container_id).trim_start_matches('/');
        let labels = container.config.and_then(|config| config.labels).unwrap_or_default();
        let task_name = labels.get(&format!("{LABEL_PREFIX}.task.name"));
        let own_slot = task_name.and_then(|name| name.rsplit_once('.')).map(|(slot, _)| slot);
        (name.to_owned(), own_slot.map(str::to_lowercase))
    }
}
