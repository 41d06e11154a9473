//! Sends a slot's volumes to the node of its next task.

use std::io::{Read, Write};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use swarm_peer::{BlockingStream, PeerStream};
use swarm_proto::v1::VolumeOrder;
use swarm_proto::v1::volume_order::Step;
use swarm_volume_copy::{Pass, VolumeHeader, Wire, send};
use tokio_util::sync::CancellationToken;
use tracing::info;

use super::error::VolumeError;
use super::inventory::{OLD, alias, epoch_of};
use super::{LocalVolumes, Order, PATIENCE, RELEASE_INTERVAL};

/// How long the final pass waits for containers to release the volumes, before it tells the receiver which one has not. A task
/// that the leader has rejected counts as stopped while its container has its grace period, 10 s by default.
const RELEASE_MAX: Duration = Duration::from_secs(12);

/// The volumes of a pass, each with its directory.
type Sources = Vec<(VolumeHeader, PathBuf)>;

impl LocalVolumes {
    /// Sends one pass. The leader has sent `order`, which is that of the receiver's task.
    pub(crate) async fn serve(self, order: Option<VolumeOrder>, stream: PeerStream) {
        let Some(order) = order else { return };
        let pass = if order.step() == Step::TakeOver { Pass::Final } else { Pass::Live };
        let order = Order::from(order);
        let sources = self.await_sources(&order, pass).await;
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

    async fn await_sources(&self, order: &Order, pass: Pass) -> Result<Sources, VolumeError> {
        let deadline = Instant::now() + RELEASE_MAX;
        let lock = self.lock(&order.data.slot).await;
        loop {
            let work = if pass == Pass::Final { Self::hand_over } else { Self::show };
            match self.change(&lock, order, work).await {
                Err(VolumeError::InUse { .. })
                    if pass == Pass::Final && Instant::now() < deadline =>
                {
                    tokio::time::sleep(RELEASE_INTERVAL).await;
                }
                sources => return sources,
            }
        }
    }

    /// Checks that a handover could succeed, so that the slot's task is not stopped in vain.
    fn show(&self, order: &Order) -> Result<Sources, VolumeError> {
        self.sources(order, Pass::Live)
    }

    /// Takes the volumes away from all containers, until an order of a later epoch gives them back.
    fn hand_over(&self, order: &Order) -> Result<Sources, VolumeError> {
        let data = &order.data;
        self.sources(order, Pass::Final)?;
        for (name, volume) in self.inventory(order).current(&[])? {
            if epoch_of(volume, name, OLD).is_none_or(|epoch| epoch < data.epoch) {
                self.store().rename(&volume.name, &alias(name, OLD, &data.copy_id, data.epoch))?;
            }
        }
        self.sources(order, Pass::Final)
    }

    /// The volumes of the current copy, which are all marked afterwards.
    fn sources(&self, order: &Order, pass: Pass) -> Result<Sources, VolumeError> {
        let inventory = self.inventory(order);
        let mut sources = Vec::new();
        for (name, volume) in inventory.current(&order.data.volume_names)? {
            if volume.has_options {
                return Err(VolumeError::HasOptions(name.to_owned()));
            }
            for container_id in &volume.mounted_by {
                let (container, is_own) = self.user(container_id, &order.data.slot);
                if pass == Pass::Final || !is_own {
                    return Err(VolumeError::InUse { name: name.to_owned(), container });
                }
            }
            if let Some(mark) = inventory.missing_mark(name, volume) {
                self.store().mark(&volume.name, mark)?;
            }
            let header = VolumeHeader { name: name.to_owned(), labels: volume.labels.clone() };
            sources.push((header, volume.data.clone()));
        }
        Ok(sources)
    }
}

fn send_all(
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
