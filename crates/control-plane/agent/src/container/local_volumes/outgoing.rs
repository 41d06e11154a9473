//! Sends a slot's volumes to the node of its next task.

use std::io::{Read, Write};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use swarm_blocking::BlockingStream;
use swarm_peer::PeerStream;
use swarm_proto::v1::VolumeOrder;
use swarm_proto::v1::volume_order::Step;
use swarm_slot_copies::node::Shipment;
use swarm_volume_copy::{Pass, VolumeHeader, Wire, send};
use tokio_util::sync::CancellationToken;
use tracing::info;

use super::error::VolumeError;
use super::{LocalVolumes, Order, PATIENCE, RELEASE_INTERVAL};

/// How long the final pass waits for tasks to release the volumes, before it tells the receiver which one has not. A task
/// that the leader has rejected counts as stopped while its container has its grace period. This is less than the
/// receiver's [`PATIENCE`].
const RELEASE_MAX: Duration = Duration::from_secs(100);

/// The volumes of a pass, each with its directory.
type Sources = Vec<(VolumeHeader, PathBuf)>;

impl LocalVolumes {
    /// Sends one pass. The leader has sent `order`, which is that of the receiver's task.
    pub(crate) async fn serve(self, order: Option<VolumeOrder>, stream: PeerStream) {
        let Some(order) = order else { return };
        let pass = if order.step() == Step::TakeOver { Pass::Final } else { Pass::Live };
        let order = Order::from(order);
        let sources = self.await_sources(&order).await;
        let cancel = CancellationToken::new();
        let _cancel_on_drop = cancel.clone().drop_guard();
        let mut wire = Wire::new(BlockingStream::new(stream, PATIENCE, cancel));
        let sending = tokio::task::spawn_blocking(move || {
            if let Err(error) = sources.and_then(|sources| send_all(&mut wire, sources, pass)) {
                info!(slot = order.data.slot, %error, "failed to send volumes");
                // The connection may be what has failed.
                let _ = wire.refuse(&error);
            }
            wire.stream().shutdown()
        });
        // The receiver notices whatever has gone wrong.
        let _ = sending.await;
    }

    async fn await_sources(&self, order: &Order) -> Result<Sources, VolumeError> {
        let deadline = Instant::now() + RELEASE_MAX;
        loop {
            let lock = self.lock(order).await;
            match self.change(&lock, order, Self::ship).await {
                Err(VolumeError::NotReleased { .. }) if Instant::now() < deadline => {}
                sources => return sources,
            }
            drop(lock);
            tokio::time::sleep(RELEASE_INTERVAL).await;
        }
    }

    /// Gets the volumes ready for a pass. For the final one, this takes them away from all containers, until an order of
    /// a later epoch gives them back.
    fn ship(&self, order: &Order) -> Result<Sources, VolumeError> {
        let shipment = self.inventory(order).shipment()?;
        // Every pass checks that a handover could succeed, so that no task is stopped in vain.
        self.sources(order, &shipment)?;
        self.apply(shipment.changes)?;
        // The changes may have renamed the volumes, and with them their directories.
        self.sources(order, &self.inventory(order).shipment()?)
    }

    fn sources(&self, order: &Order, shipment: &Shipment) -> Result<Sources, VolumeError> {
        let mut sources = Vec::new();
        for (name, present_name) in &shipment.volumes {
            let name = name.clone();
            let Some(volume) = self.named(present_name) else {
                return Err(VolumeError::Removed(name));
            };
            if volume.has_options {
                return Err(VolumeError::HasOptions(name));
            }
            for container_id in &volume.mounted_by {
                let (container, slot) = self.user(container_id);
                // The leader stops only the tasks of the order's slots, so waiting for any other container is futile.
                if !order.records().any(|data| Some(&data.slot) == slot.as_ref()) {
                    return Err(VolumeError::InUse { name, container });
                }
                if order.step == Step::TakeOver {
                    return Err(VolumeError::NotReleased { name, container });
                }
            }
            sources.push((VolumeHeader { name, labels: volume.labels }, volume.data));
        }
        Ok(sources)
    }
}

pub(super) fn send_all(
    wire: &mut Wire<impl Read + Write>,
    sources: Sources,
    pass: Pass,
) -> Result<(), VolumeError> {
    let (headers, directories): (Vec<_>, Vec<_>) = sources.into_iter().unzip();
    wire.announce(headers, pass)?;
    for directory in directories {
        send(wire, &directory, pass)?;
    }
    Ok(())
}
