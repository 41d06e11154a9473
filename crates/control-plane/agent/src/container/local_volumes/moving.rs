//! The passes with which a task brings its slot's volumes to this node.

use std::sync::Arc;
use std::time::{Duration, Instant};

use swarm_blocking::BlockingStream;
use swarm_peer::Subject;
use swarm_volume_copy::{Pass, Wire};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio_util::sync::CancellationToken;

use super::error::VolumeError;
use super::incoming::Incoming;
use super::{LocalVolumes, Order, PATIENCE};
use crate::remarks::Remarks;

/// A pass this short leaves few changes for the final one, during which the slot is down.
const SHORT_PASS: Duration = Duration::from_secs(1);
/// A task that writes faster than its volumes are copied is stopped after this many passes.
const LIVE_PASSES_MAX: usize = 4;

/// What a pass has taken.
#[derive(Clone, Copy)]
struct Effort {
    bytes: u64,
    elapsed: Duration,
}

impl Effort {
    /// Whether another pass would gain little. Listing many files takes long in every pass, so only the time for the data
    /// counts, at the rate of the `first` pass.
    fn is_small(self, first: Option<Self>) -> bool {
        let has_few_bytes = |first: Self| {
            u128::from(self.bytes) * first.elapsed.as_millis()
                <= u128::from(first.bytes) * SHORT_PASS.as_millis()
        };
        self.elapsed < SHORT_PASS || first.is_some_and(has_few_bytes)
    }
}

/// The move of a slot's volumes to one task. The task's ID is also that of the new copy.
#[derive(Clone)]
pub(super) struct Move {
    volumes: LocalVolumes,
    task_id: String,
    remarks: Remarks,
    /// The thread of a cancelled pass holds this until it has ended.
    incoming: Arc<Mutex<Incoming>>,
}

impl Move {
    pub(super) fn new(volumes: LocalVolumes, task_id: String, remarks: Remarks) -> Self {
        Self { volumes, task_id, remarks, incoming: Arc::default() }
    }

    /// Copies the volumes until little changes during a pass.
    pub(super) async fn catch_up(&self, order: &Order) -> Result<(), VolumeError> {
        let mut first = None;
        for _ in 0..LIVE_PASSES_MAX {
            let began = Instant::now();
            let (_, bytes) = self.pass(order, Pass::Live).await?;
            let effort = Effort { bytes, elapsed: began.elapsed() };
            if effort.is_small(first) {
                break;
            }
            first.get_or_insert(effort);
        }
        Ok(())
    }

    /// Completes the copy, and returns the names of its volumes.
    pub(super) async fn take_over(&self, order: &Order) -> Result<Vec<String>, VolumeError> {
        Ok(self.pass(order, Pass::Final).await?.0)
    }

    /// Removes what has arrived of an incomplete copy.
    pub(super) fn abandon(&self) {
        let incoming = self.incoming.clone();
        if incoming.try_lock().is_ok_and(|incoming| incoming.is_empty()) {
            return;
        }
        // Removing the files blocks, and the thread of a cancelled pass may still hold the lock.
        tokio::task::spawn_blocking(move || *incoming.blocking_lock() = Incoming::default());
    }

    /// Returns the names of the volumes after a final pass, and the number of bytes that have arrived.
    async fn pass(&self, order: &Order, pass: Pass) -> Result<(Vec<String>, u64), VolumeError> {
        let mut incoming = self.incoming.clone().lock_owned().await;
        // The leader may have made this copy the current one already, so it must never be touched again.
        if let Some(names) = self.volumes.inventory(order).received(&self.task_id) {
            return Ok((names, 0));
        }
        let cancel = CancellationToken::new();
        // The blocking threads outlive a cancelled future, so the guard makes their work fail.
        let _cancel_on_drop = cancel.clone().drop_guard();
        // This comes before the connection, since it may take longer than the sender waits.
        if incoming.is_empty() {
            incoming = self.seed(incoming, order, cancel.clone()).await?;
        }
        let subject = Subject::VolumesTaskId(self.task_id.clone());
        let stream = self.volumes.peers.open(&order.data.node_id, subject).await?;
        let mut wire = Wire::new(BlockingStream::new(stream, PATIENCE, cancel));
        let Self { volumes, task_id, remarks, .. } = self.clone();
        let order = order.clone();
        let receiving = tokio::task::spawn_blocking(move || {
            volumes.apply(volumes.inventory(&order).make_room(&task_id)?)?;
            let mut total_bytes = 0;
            let mut show = progress(remarks, &order.data.hostname);
            let mut progress = |bytes| {
                total_bytes += bytes;
                show(total_bytes);
            };
            let names = if pass == Pass::Final {
                incoming.take_over(&volumes, &order, &task_id, &mut wire, &mut progress)?
            } else {
                incoming.catch_up(&volumes, &order, &task_id, &mut wire, &mut progress)?;
                Vec::new()
            };
            Ok((names, total_bytes))
        });
        receiving.await?
    }

    async fn seed(
        &self,
        mut incoming: OwnedMutexGuard<Incoming>,
        order: &Order,
        cancel: CancellationToken,
    ) -> Result<OwnedMutexGuard<Incoming>, VolumeError> {
        let Self { volumes, remarks, .. } = self.clone();
        let order = order.clone();
        let seeding = tokio::task::spawn_blocking(move || {
            incoming.seed(&volumes, &order, &remarks, &|| cancel.is_cancelled())?;
            Ok(incoming)
        });
        seeding.await?
    }
}

/// Shows the number of bytes of a pass whenever it has grown by a megabyte.
fn progress(remarks: Remarks, hostname: &str) -> impl FnMut(u64) {
    let mut shown = None;
    move |total_bytes| {
        let megabytes = total_bytes / 1_000_000;
        if shown.replace(megabytes) != Some(megabytes) {
            remarks.progress(format!("copying its data from {hostname}: {megabytes} MB"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passes_go_on_while_their_data_takes_long() {
        let effort = |bytes, seconds| Effort { bytes, elapsed: Duration::from_secs(seconds) };
        let first = effort(2000, 20);
        assert!(effort(2000, 0).is_small(None) && !first.is_small(None));
        assert!(effort(20, 3).is_small(Some(first)));
        assert!(!effort(300, 3).is_small(Some(first)));
    }
}
