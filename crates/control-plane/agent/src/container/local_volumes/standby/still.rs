//! Keeps a consistent copy of a slot's volumes on their own node, and sends it to the standby's node.
//!
//! The service is paused only for this local copy, so a slow link never lengthens the pause.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use swarm_blocking::BlockingStream;
use swarm_peer::PeerStream;
use swarm_proto::copies::Errand;
use swarm_proto::standby as proto;
use swarm_slot_copies::node::Side;
use swarm_volume_copy::{Changes, Pass, VolumeHeader, Wire};
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::Turn;
use crate::container::local_volumes::error::VolumeError;
use crate::container::local_volumes::leases::Departure;
use crate::container::local_volumes::outgoing::send_all;
use crate::container::local_volumes::snapshot::{self, Snapshot, Sources};
use crate::container::local_volumes::{LocalVolumes, Order, PATIENCE};

/// If a live pass takes this many times the limit, the last one would not fit either, and the service is not paused.
const HOPELESS_FACTOR: u32 = 3;

/// A complete snapshot.
#[derive(Clone)]
pub(super) struct Still {
    id: String,
    headers: Vec<VolumeHeader>,
    /// The last instant at which it equalled the data.
    taken_at: Instant,
    pause: Duration,
}

impl LocalVolumes {
    /// Runs the errand `SNAPSHOT`.
    pub(in crate::container::local_volumes) async fn take_snapshot(
        &self,
        errand: Errand,
    ) -> Result<proto::Snapshot, VolumeError> {
        let order = Order::of_snapshot(&errand);
        let slot = &order.data.slot;
        let departure = self.departure();
        if departure == Departure::Leaving {
            return Err(VolumeError::Leaving);
        }
        let sources = snapshot::sources(self, &order)?;
        if let Some(fence) = errand.fence {
            self.confirm_fence(fence).await?;
        }
        let is_final = departure == Departure::Stopped && snapshot::users(&sources).is_empty();
        let pause_max = Duration::from_millis(errand.pause_max_ms);
        let update = self.update_still(&order, sources, errand.new_id, pause_max);
        let still = self.within_reserve(slot, Side::Still, update).await?;
        let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        Ok(proto::Snapshot {
            slot: slot.clone(),
            id: still.id,
            volume_names: still.headers.into_iter().map(|header| header.name).collect(),
            age_ms: millis(still.taken_at.elapsed()),
            pause_ms: millis(still.pause),
            is_final,
        })
    }

    /// Sends the snapshot, if it is still the one that the other node asks for.
    pub(crate) async fn send_snapshot(self, wanted: proto::Snapshot, stream: PeerStream) {
        let turn = self.standbys.turn(&wanted.slot).await;
        let cancel = CancellationToken::new();
        let _cancel_on_drop = cancel.clone().drop_guard();
        let mut wire = Wire::new(BlockingStream::new(stream, PATIENCE, cancel));
        let sending = spawn_blocking(move || {
            let sources = self.still_directories(&turn, &wanted);
            if let Err(error) =
                sources.and_then(|sources| send_all(&mut wire, sources, Pass::Final))
            {
                debug!(slot = wanted.slot, %error, "failed to send a snapshot");
                // The connection may be what has failed.
                let _ = wire.refuse(&error);
            }
            wire.stream().shutdown()
        });
        // The receiver notices whatever has gone wrong.
        let _ = sending.await;
    }

    fn still_directories(
        &self,
        turn: &Turn,
        wanted: &proto::Snapshot,
    ) -> Result<Vec<(VolumeHeader, PathBuf)>, VolumeError> {
        let still = turn.still.as_ref().filter(|still| still.id == wanted.id);
        let headers = &still.ok_or(VolumeError::SnapshotGone)?.headers;
        let directory = |header: &VolumeHeader| {
            let name = Side::Still.volume(&wanted.slot, &header.name).name;
            self.check_released(|other| other == name)?;
            Ok((header.clone(), self.named(&name).ok_or(VolumeError::SnapshotGone)?.data))
        };
        headers.iter().map(directory).collect()
    }

    async fn update_still(
        &self,
        order: &Order,
        sources: Sources,
        new_id: String,
        pause_max: Duration,
    ) -> Result<Still, VolumeError> {
        let mut turn = self.standbys.turn(&order.data.slot).await;
        let is_in_use = !snapshot::users(&sources).is_empty();
        if is_in_use && !turn.patience.allows(pause_max, Instant::now()) {
            return Err(VolumeError::StandbyPause(pause_max));
        }
        let header = |(name, volume): (&String, &swarm_engine::volume::VolumeState)| VolumeHeader {
            name: name.clone(),
            labels: volume.labels.clone(),
        };
        let headers: Vec<_> = sources.iter().map(header).collect();
        let earlier = turn.still.take().filter(|still| still.headers == headers);
        let (snapshot, turn) = self.open_still(turn, order, sources, headers.clone()).await?;

        let began = Instant::now();
        let caught_up = snapshot.catch_up(self, order).await?;
        let outcome = match earlier.filter(|_| caught_up.changes == Changes::None) {
            Some(earlier) => Ok(Still { taken_at: began, pause: Duration::ZERO, ..earlier }),
            None if is_in_use && caught_up.took > pause_max * HOPELESS_FACTOR => {
                Err(VolumeError::PauseTooShort(pause_max))
            }
            None => {
                // The limit is for the service's sake.
                let limit = if is_in_use { pause_max } else { pause_max.max(PATIENCE) };
                let pause = snapshot.complete(self, order, limit).await;
                pause.map(|pause| Still { id: new_id, headers, taken_at: Instant::now(), pause })
            }
        };
        let mut memory = turn.lock();
        match outcome {
            Ok(still) => {
                memory.patience.succeed();
                Ok(memory.still.insert(still).clone())
            }
            Err(VolumeError::PauseTooShort(_)) => {
                memory.patience.fail(Instant::now());
                Err(VolumeError::StandbyPause(pause_max))
            }
            Err(error) => Err(error),
        }
    }

    /// The snapshot shares the turn, since the thread of a cancelled pass may still write.
    async fn open_still(
        &self,
        mut turn: Turn,
        order: &Order,
        sources: Sources,
        headers: Vec<VolumeHeader>,
    ) -> Result<(Arc<Snapshot>, Arc<Mutex<Turn>>), VolumeError> {
        let volumes = self.clone();
        let slot = order.data.slot.clone();
        spawn_blocking(move || {
            let is_new =
                |name: &String| volumes.named(&Side::Still.volume(&slot, name).name).is_none();
            let new: Sources = sources.into_iter().filter(|(name, _)| is_new(name)).collect();
            if !new.is_empty() {
                snapshot::check_fit(&volumes, &new)?;
            }
            let replicas = volumes.open_side(&mut turn, &slot, Side::Still, &headers)?;
            let turn = Arc::new(Mutex::new(turn));
            Ok((Arc::new(Snapshot::new(replicas, turn.clone())), turn))
        })
        .await?
    }
}
