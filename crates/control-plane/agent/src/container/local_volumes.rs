//! Carries out the leader's orders for the local volumes of a slot (`swarm.volumes`).
//!
//! The leader knows which copy of the volumes is the current one. This node makes sure that a task gets that copy or
//! none, and that one task at a time uses it. A volume has a mark with its copy's ID, and one of these names:
//!
//! | name | meaning |
//! |---|---|
//! | `NAME` | tasks mount it |
//! | `NAME.old-COPY.EPOCH` | it was handed over in this epoch |
//! | `NAME.given-up-COPY.EPOCH` | it has made way for another copy, and its data is nowhere else |
//! | `NAME.new-COPY.EPOCH` | it has arrived completely, and no task has mounted it yet |
//!
//! So a handover begins with a rename, which is atomic and needs no space, and no container finds the old copy by
//! accident. `inventory` decides on these names, and `task` takes one task through its steps. `moving` runs the passes
//! of a move, whose two ends are `incoming` and `outgoing`.

mod error;
mod incoming;
mod inventory;
mod moving;
mod outgoing;
mod task;

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use swarm_engine::Engine;
use swarm_engine::volume::VolumeStore;
use swarm_peer::Peers;
use swarm_proto::v1::{SlotData, VolumeOrder};
use tokio::sync::{Mutex, OwnedMutexGuard};

use self::error::VolumeError;
use self::inventory::Inventory;
pub(crate) use self::task::{Reservation, SlotVolumes, Turn};
use super::spec::LABEL_PREFIX;

/// How long the other end of a move may be silent. A sender flushes its file system before each pass.
const PATIENCE: Duration = Duration::from_secs(120);
/// How often to look whether a container has released a volume, which no event announces.
const RELEASE_INTERVAL: Duration = Duration::from_millis(20);

/// Keeps other tasks and handovers from a slot's volumes. A thread that changes them holds a clone, since it continues
/// when its caller is cancelled.
type SlotLock = Arc<OwnedMutexGuard<()>>;

/// The local volumes of all slots on this node. Clones share them.
#[derive(Clone)]
pub(crate) struct LocalVolumes {
    engine: Engine,
    peers: Peers,
    locks: Arc<parking_lot::Mutex<HashMap<String, Weak<Mutex<()>>>>>,
}

/// An order with the record that it refers to.
#[derive(Debug, Clone, Default)]
struct Order {
    data: SlotData,
    mounted_names: Vec<String>,
    needs_data: bool,
}

impl From<VolumeOrder> for Order {
    fn from(order: VolumeOrder) -> Self {
        let VolumeOrder { data, mounted_names, needs_data, .. } = order;
        Self { data: data.unwrap_or_default(), mounted_names, needs_data }
    }
}

impl Order {
    /// The volumes that the task mounts, and in which the slot has data.
    fn expected_names(&self) -> impl Iterator<Item = &String> {
        self.mounted_names.iter().filter(|name| self.data.volume_names.contains(name))
    }
}

impl LocalVolumes {
    pub(crate) fn new(engine: Engine, peers: Peers) -> Self {
        Self { engine, peers, locks: Arc::default() }
    }

    fn store(&self) -> &VolumeStore {
        self.engine.volumes().local()
    }

    fn inventory<'a>(&self, order: &'a Order) -> Inventory<'a> {
        let names = [&order.mounted_names[..], &order.data.volume_names].concat();
        Inventory { order, volumes: self.store().of_slot(&order.data.slot, &names) }
    }

    async fn lock(&self, slot: &str) -> SlotLock {
        let lock = {
            let mut locks = self.locks.lock();
            locks.retain(|_, lock| lock.strong_count() > 0);
            let lock = locks.get(slot).and_then(Weak::upgrade).unwrap_or_default();
            locks.insert(slot.to_owned(), Arc::downgrade(&lock));
            lock
        };
        Arc::new(lock.lock_owned().await)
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

    /// The name of a container, and whether it is that of one of the slot's tasks.
    fn user(&self, container_id: &str, slot: &str) -> (String, bool) {
        let container = self.engine.inspect(container_id).unwrap_or_default();
        let name = container.name.as_deref().unwrap_or(container_id).trim_start_matches('/');
        let labels = container.config.and_then(|config| config.labels).unwrap_or_default();
        let task_name = labels.get(&format!("{LABEL_PREFIX}.task.name"));
        let own_slot = task_name.and_then(|name| name.rsplit_once('.')).map(|(slot, _)| slot);
        (name.to_owned(), own_slot.is_some_and(|own| own.eq_ignore_ascii_case(slot)))
    }
}
