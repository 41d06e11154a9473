//! This node's part in the leases behind `swarm.volumes.failover`, as a holder and as a witness.
//!
//! `lease` in the crate `slot-copies` decides. `ledger` takes its decisions to the disk and to the engine, which freezes
//! containers. `renewal` talks to the leader and to other nodes, with or without a session.

mod ledger;
mod renewal;

use std::io;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use swarm_engine::{Engine, LeaseEnd};
use swarm_peer::Peers;
use swarm_proto::standby::{Fence, LeaseFile};
use swarm_proto::v1::VolumeOrder;
pub(crate) use swarm_slot_copies::lease::Departure;
use swarm_slot_copies::lease::{Clock, Holder, Refusal, Witness};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tracing::{info, warn};

use self::ledger::Ledger;
use super::{LocalVolumes, Order};

/// A task starts only if the lease outlasts its start.
const START_MIN: Duration = Duration::from_secs(2);

/// Why a fence or a revocation is not in force. Users see these texts.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LeaseError {
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error("failed to save the leases: {0}")]
    Disk(#[from] io::Error),
    #[error(transparent)]
    Engine(#[from] swarm_base::error::Error),
    #[error("the work was interrupted")]
    Interrupted(#[from] tokio::task::JoinError),
}

/// The order of a task, as it changes.
pub(super) type SharedOrder = Mutex<Option<VolumeOrder>>;

/// The node's leases. Clones share them.
#[derive(Clone)]
pub struct Leases(Arc<Shared>);

struct Shared {
    engine: Engine,
    peers: Peers,
    /// The origin of the witness's times.
    start: Instant,
    state: Mutex<State>,
    /// Locked before `state`, and only on a thread that may wait for the disk.
    ledger: Mutex<Ledger>,
    /// Whether the node is a witness.
    has_duties: watch::Sender<bool>,
    /// The orders of the tasks that have not ended.
    orders: Mutex<Vec<Weak<SharedOrder>>>,
}

struct State {
    holder: Holder<LeaseEnd>,
    witness: Witness,
}

impl State {
    fn new(file: LeaseFile, now: Duration) -> Self {
        let witness = Witness::new(file.witnessed, file.revoked, now);
        Self { holder: Holder::new(file.held), witness }
    }
}

/// The engine's clocks.
struct Now;

impl Clock for Now {
    type End = LeaseEnd;

    fn after(&self, left: Duration) -> LeaseEnd {
        LeaseEnd::after(left)
    }

    fn left(&self, end: LeaseEnd) -> Duration {
        end.left()
    }
}

impl Leases {
    pub(super) fn new(engine: Engine, peers: Peers) -> Self {
        Self(Arc::new(Shared {
            ledger: Mutex::new(Ledger::new(engine.clone())),
            engine,
            peers,
            start: Instant::now(),
            state: Mutex::new(State::new(LeaseFile::default(), Duration::ZERO)),
            has_duties: watch::Sender::default(),
            orders: Mutex::default(),
        }))
    }

    /// Puts the fences from the disk in force. This comes before any task is resumed.
    pub(crate) async fn open(&self) -> io::Result<()> {
        let shared = self.0.clone();
        spawn_blocking(move || shared.load()).await??;
        self.settle().await;
        Ok(())
    }

    /// Forgets everything, since the node has left its swarm and removed its tasks.
    pub(crate) async fn leave(&self) {
        let shared = self.0.clone();
        let cleared = spawn_blocking(move || {
            let mut ledger = shared.ledger.lock();
            *shared.state.lock() = State::new(LeaseFile::default(), shared.start.elapsed());
            shared.has_duties.send_replace(false);
            ledger.erase()
        });
        if let Err(error) = cleared.await.unwrap_or_else(|error| Err(error.into())) {
            warn!(%error, "failed to remove the leases");
        }
    }

    /// Keeps the fences of the order's slots for as long as the order says that their data is here.
    pub(super) fn track(&self, order: Option<VolumeOrder>) -> Arc<SharedOrder> {
        let order = Arc::new(Mutex::new(order));
        let mut orders = self.0.orders.lock();
        orders.retain(|order| order.strong_count() > 0);
        orders.push(Arc::downgrade(&order));
        order
    }

    /// Called when the order's task has ended.
    pub(super) fn untrack(&self, order: &Arc<SharedOrder>) {
        self.0.orders.lock().retain(|it| it.as_ptr() != Arc::as_ptr(order));
    }

    /// Why no container may start on the order's volumes now, if there is a reason.
    pub(super) fn obstacle(&self, order: &Order) -> Option<&'static str> {
        let mut fences: Vec<_> = self.0.state.lock().holder.held().values().cloned().collect();
        fences.retain(|held| order.names().any(|name| held.fence.volume_names.contains(name)));
        let left = |slot: &str| self.0.engine.lease_left(slot).unwrap_or_default();
        let held = fences.iter().find(|held| left(&held.fence.slot) < START_MIN)?;
        Some(if held.is_ended() {
            "waiting for its volumes, which hold the data of a slot that has gone on elsewhere"
        } else {
            "waiting for a lease: the leader or the standby's node must confirm that the slot has not failed over"
        })
    }

    /// Whether a task still believes that the slot's data is on the holder.
    fn is_awaited(&self, fence: &Fence) -> bool {
        let orders: Vec<_> = self.0.orders.lock().iter().filter_map(Weak::upgrade).collect();
        orders.iter().filter_map(|order| order.lock().clone()).any(|order| {
            Order::from(order)
                .records()
                .any(|it| it.slot == fence.slot && it.node_id == fence.holder_id)
        })
    }

    /// Brings the disk and the engine up to date. The work goes on if the caller is cancelled.
    async fn apply(&self) -> Result<(), LeaseError> {
        let shared = self.0.clone();
        spawn_blocking(move || shared.ledger.lock().apply(&shared.state)).await?
    }

    /// The same where a later attempt will do.
    async fn settle(&self) {
        if let Err(error) = self.apply().await {
            warn!(%error, "failed to update the leases");
        }
    }
}

impl Shared {
    fn load(&self) -> io::Result<()> {
        let mut ledger = self.ledger.lock();
        let file = ledger.load()?;
        self.has_duties.send_replace(!file.witnessed.is_empty());
        *self.state.lock() = State::new(file, self.start.elapsed());
        Ok(())
    }

    fn confirm(&self, fence: Fence) -> Result<(), LeaseError> {
        let mut ledger = self.ledger.lock();
        let slot = fence.slot.clone();
        let mut state = self.state.lock();
        let is_first = !state.holder.held().contains_key(&slot);
        state.holder.confirm(fence, &Now)?;
        drop(state);
        let applied = ledger.apply(&self.state);
        if is_first && applied.is_err() {
            self.state.lock().holder.retract(&slot);
            // The first error says more.
            let _ = ledger.apply(&self.state);
        } else if is_first {
            info!(slot, "the slot runs on a lease from now on");
        }
        applied
    }
}

impl LocalVolumes {
    /// The node's leases.
    pub(crate) fn leases(&self) -> &Leases {
        &self.leases
    }

    /// Takes a fence. After a success it is on the disk, and the engine enforces it.
    pub(super) async fn confirm_fence(&self, fence: Fence) -> Result<(), LeaseError> {
        let shared = self.leases.0.clone();
        spawn_blocking(move || shared.confirm(fence)).await?
    }

    /// How far the daemon has got with an orderly end.
    pub(super) fn departure(&self) -> Departure {
        self.leases.0.state.lock().holder.departure()
    }

    /// Makes this node the witness of a fence.
    pub(super) fn witness(&self, fence: &Fence) {
        let leases = self.leases.clone();
        let mut state = leases.0.state.lock();
        state.witness.accept(fence);
        leases.0.has_duties.send_replace(true);
        drop(state);
        tokio::spawn(async move { leases.settle().await });
    }

    /// Renews no more leases up to the fence's term. Returns how long those that it has renewed may still run.
    pub(super) async fn revoke(&self, fence: Fence) -> Result<Duration, LeaseError> {
        let shared = &self.leases.0;
        let left = shared.state.lock().witness.revoke(&fence, shared.start.elapsed());
        self.leases.apply().await?;
        info!(slot = fence.slot, ?left, "the leader has revoked the slot's lease");
        Ok(left)
    }
}
