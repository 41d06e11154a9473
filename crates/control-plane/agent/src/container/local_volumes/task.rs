//! The steps of one task for its slot's volumes. Each is cancelled and repeated when the task's order changes.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use swarm_proto::ReasonKind;
use swarm_proto::v1::volume_order::Step;
use swarm_proto::v1::volume_report::Stage;
use swarm_proto::v1::{Task, VolumeReport};
use swarm_task_rules::labels::VolumePolicy;
use swarm_task_rules::labels::volumes::{GIVE_UP, local_mounts};
use swarm_volume_copy::CopyError;

use super::error::VolumeError;
use super::leases::SharedOrder;
use super::moving::Move;
use super::{LocalVolumes, Order, RELEASE_INTERVAL, SlotLock};
use crate::controller::ControllerError;
use crate::remarks::Remarks;

/// How often a task looks whether its lease has come.
const LEASE_INTERVAL: Duration = Duration::from_millis(100);

/// What a task does about the local volumes of its slot.
pub(crate) struct SlotVolumes {
    volumes: LocalVolumes,
    node_id: String,
    /// Whether the task has the label `swarm.volumes`.
    has_label: bool,
    order: Arc<SharedOrder>,
    report: Mutex<Option<VolumeReport>>,
    moving: Move,
    remarks: Remarks,
}

/// Held from the check of a task's volumes until its container has them.
pub(crate) struct Reservation {
    lock: SlotLock,
    order: Box<Order>,
}

/// What a task does after a step for its volumes.
pub(crate) enum Turn {
    /// It goes on with its container.
    Proceed(Option<Reservation>),
    /// It sends its report, which the leader needs for the next order.
    ReportFirst,
}

impl SlotVolumes {
    /// `None` for a task that can't get an order.
    pub(crate) fn new(volumes: &LocalVolumes, task: &Task, remarks: &Remarks) -> Option<Self> {
        let has_label = VolumePolicy::of(task.service_annotations.as_ref()).is_some();
        let has_volumes = task.spec.as_ref().is_some_and(|it| local_mounts(it).next().is_some());
        (has_volumes && task.slot > 0 && task.job_iteration.is_none()).then(|| Self {
            volumes: volumes.clone(),
            node_id: task.node_id.clone(),
            has_label,
            order: volumes.leases.track(task.local_volumes.as_deref().cloned()),
            report: Mutex::default(),
            moving: Move::new(volumes.clone(), task.id.clone(), remarks.clone()),
            remarks: remarks.clone(),
        })
    }

    /// Takes the order from the task's newest version.
    pub(crate) fn update(&self, task: &Task) {
        *self.order.lock() = task.local_volumes.as_deref().cloned();
    }

    pub(crate) fn report(&self) -> Option<VolumeReport> {
        self.report.lock().clone()
    }

    /// Called when the task has ended.
    pub(crate) fn release(&self) {
        self.volumes.leases.untrack(&self.order);
        self.moving.abandon();
    }

    /// Brings the slot's data to this node if it is elsewhere, and gives the volumes their names.
    pub(crate) async fn prepare(&self) -> Result<Turn, ControllerError> {
        if !self.is_tied() {
            return self.restore().await.map(Turn::Proceed);
        }
        let order = self.order();
        let stage = self.report().map(|report| report.stage());
        let hostname = &order.data.hostname;
        match order.step {
            Step::Claim | Step::Use => {
                // A user may have given the data up during a move.
                self.moving.abandon();
                Ok(Turn::Proceed(Some(self.reserve(order).await?)))
            }
            Step::Copy if stage == Some(Stage::CaughtUp) => {
                // If that node is lost, the leader says so.
                self.wait(format!("waiting for the task on {hostname} to stop")).await
            }
            Step::Copy => {
                self.moving.catch_up(&order).await.map_err(|error| move_failed(&order, &error))?;
                self.set_report(Stage::CaughtUp, "", Vec::new());
                Ok(Turn::ReportFirst)
            }
            Step::TakeOver if stage != Some(Stage::Complete) => {
                let names = self.moving.take_over(&order).await;
                let names = names.map_err(|error| move_failed(&order, &error))?;
                self.set_report(Stage::Complete, &order.data.receiver_task_id, names);
                Ok(Turn::ReportFirst)
            }
            _ => self.wait_for_leader().await,
        }
    }

    /// Called when the task's container exists, and so do its volumes.
    pub(crate) async fn record(
        &self,
        reservation: Option<&Reservation>,
    ) -> Result<(), ControllerError> {
        let Some(Reservation { lock, order }) = reservation.filter(|_| self.is_tied()) else {
            self.observe();
            return Ok(());
        };
        let names = self.volumes.change(lock, order, mark).await.map_err(temporary)?;
        self.set_report(Stage::Complete, &order.data.copy_id, names);
        Ok(())
    }

    /// Waits until the container with this name may start: the leader knows where the data is, and the slot's earlier
    /// tasks have released it.
    pub(crate) async fn await_turn(&self, container: &str) -> Result<Turn, ControllerError> {
        if !self.is_tied() {
            self.await_lease().await;
            return self.restore().await.map(Turn::Proceed);
        }
        loop {
            self.await_lease().await;
            let order = self.order();
            if !matches!(order.step, Step::Claim | Step::Use) {
                return self.wait_for_leader().await;
            }
            let reservation = self.reserve(order).await?;
            let reported = self.report();
            self.record(Some(&reservation)).await?;
            // The leader must record every marked volume before the task may write to it.
            if self.report() != reported {
                return Ok(Turn::ReportFirst);
            }
            let predecessor = self.predecessor(&reservation.order, container);
            if reservation.order.allows_start() && predecessor.is_none() {
                return Ok(Turn::Proceed(Some(reservation)));
            }
            // The wait may be long, and the lock would block the handovers and the other tasks of these slots.
            drop(reservation);
            let Some(predecessor) = predecessor else { return self.wait_for_leader().await };
            self.remarks.progress(format!("waiting for {predecessor} to release its volumes"));
            tokio::time::sleep(RELEASE_INTERVAL).await;
        }
    }

    /// Waits while the volumes are fenced and have no lease, since the slot may be running elsewhere.
    async fn await_lease(&self) {
        while let Some(obstacle) = self.volumes.leases.obstacle(&self.order()) {
            self.remarks.progress(obstacle);
            tokio::time::sleep(LEASE_INTERVAL).await;
        }
    }

    async fn reserve(&self, order: Order) -> Result<Reservation, ControllerError> {
        let lock = self.volumes.lock(&order).await;
        let lost = self.volumes.change(&lock, &order, name_volumes).await.map_err(temporary)?;
        if !lost.is_empty() {
            let names = lost.join(", ");
            self.remarks.notice_of(
                ReasonKind::EmptyVolume.into(),
                format!("starts on an empty volume {names}: its data was removed"),
            );
        }
        Ok(Reservation { lock, order: Box::new(order) })
    }

    /// Gives a task without the label the current copy, if that is on this node. The label may have gone during a move.
    async fn restore(&self) -> Result<Option<Reservation>, ControllerError> {
        let order = self.order();
        if order.data.node_id != self.node_id {
            return Ok(None);
        }
        // Only the leader knows whether the handover takes effect, which would make this node's copy outdated.
        if !order.data.receiver_task_id.is_empty() {
            return self.wait_for_leader().await;
        }
        let lock = self.volumes.lock(&order).await;
        self.volumes.change(&lock, &order, restore_names).await.map_err(temporary)?;
        Ok(Some(Reservation { lock, order: Box::new(order) }))
    }

    /// Says so if a task without the label finds empty volumes while its data is elsewhere.
    fn observe(&self) {
        let order = self.order();
        let inventory = self.volumes.inventory(&order);
        let is_empty = |name: &&String| {
            let volume = self.volumes.named(name).filter(|volume| !volume.has_options);
            volume.is_some_and(|it| {
                fs::read_dir(&it.data).is_ok_and(|mut files| files.next().is_none())
            })
        };
        let names: Vec<String> = order.expected_names().filter(is_empty).cloned().collect();
        if order.data.node_id == self.node_id {
            if let Some(start) = &order.data.empty_start {
                let still_empty = names.iter().filter(|name| start.volume_names.contains(name));
                self.note_data_elsewhere(
                    &still_empty.cloned().collect::<Vec<_>>(),
                    &start.hostname,
                );
            }
            for (name, earlier) in names.iter().filter_map(|it| Some((it, inventory.renamed(it)?)))
            {
                let alias = &earlier.name;
                self.remarks.notice_of(ReasonKind::EmptyVolume.into(), format!(
                    "starts on an empty volume {name}: a move has left the earlier one as {alias}"
                ));
            }
        } else if !names.is_empty() {
            self.note_data_elsewhere(&names, &order.data.hostname);
            self.set_report(Stage::Observed, "", names);
        }
    }

    fn note_data_elsewhere(&self, empty_names: &[String], hostname: &str) {
        if !empty_names.is_empty() {
            let list = empty_names.join(", ");
            self.remarks.notice_of(
                ReasonKind::EmptyVolume.about(hostname),
                format!("starts on an empty volume {list}: its data is on {hostname}"),
            );
        }
    }

    /// Another container of the slot that has one of the volumes mounted. A task without the label does not wait for
    /// one, since its update may stop the old task last.
    fn predecessor(&self, order: &Order, own_name: &str) -> Option<String> {
        if !self.has_label {
            return None;
        }
        let volumes = self.volumes.concerned(order);
        let container_ids = volumes.iter().flat_map(|volume| &volume.mounted_by);
        let mut users = container_ids.map(|id| self.volumes.user(id));
        let own_slot = Some(&order.data.slot);
        users
            .find(|(name, slot)| slot.as_ref() == own_slot && name != own_name)
            .map(|(name, _)| name)
    }

    fn order(&self) -> Order {
        self.order.lock().clone().unwrap_or_default().into()
    }

    /// Whether the task starts only on its slot's current data.
    fn is_tied(&self) -> bool {
        self.has_label || self.order.lock().as_ref().is_some_and(|it| it.step() != Step::Observe)
    }

    fn set_report(&self, stage: Stage, copy_id: &str, volume_names: Vec<String>) {
        let report = VolumeReport {
            stage: stage.into(),
            copy_id: copy_id.to_owned(),
            volume_names,
            ..VolumeReport::default()
        };
        *self.report.lock() = Some(report);
    }

    async fn wait_for_leader<T>(&self) -> T {
        let order = self.order();
        if order.step == Step::Wait {
            self.remarks.progress_of(ReasonKind::WaitingForData, order.reason);
            return std::future::pending().await;
        }
        self.wait("waiting for the leader to record where its data is".to_owned()).await
    }

    /// Only a new order ends this wait.
    async fn wait<T>(&self, reason: String) -> T {
        self.remarks.progress(reason);
        std::future::pending().await
    }
}

/// Gives the volumes of the current copy the names that the task mounts. Returns those that are lost.
fn name_volumes(volumes: &LocalVolumes, order: &Order) -> Result<Vec<String>, VolumeError> {
    let preparation = volumes.inventory(order).preparation()?;
    volumes.apply(preparation.changes)?;
    Ok(preparation.lost_names)
}

fn restore_names(volumes: &LocalVolumes, order: &Order) -> Result<(), VolumeError> {
    volumes.apply(volumes.inventory(order).restoration()?)
}

/// Marks the volumes of the current copy, and returns their names.
fn mark(volumes: &LocalVolumes, order: &Order) -> Result<Vec<String>, VolumeError> {
    let (changes, names) = volumes.inventory(order).marking()?;
    volumes.apply(changes)?;
    Ok(names)
}

fn temporary(error: VolumeError) -> ControllerError {
    ControllerError::temporary(error.to_string())
}

fn move_failed(order: &Order, error: &VolumeError) -> ControllerError {
    let hostname = &order.data.hostname;
    // The slot is down by now. Its next task returns to the data if that node takes tasks again.
    let is_refused =
        order.step == Step::TakeOver && matches!(error, VolumeError::Copy(CopyError::Refused(_)));
    if error.is_local() || is_refused {
        return ControllerError::fatal(format!(
            "failed to copy its data from {hostname} to this node: {error}"
        ));
    }
    let mut reason = format!("waiting for its data from {hostname}: {error}");
    if matches!(error, VolumeError::Peer(_)) {
        reason = format!(
            "{reason}; if that node is lost, add the label {GIVE_UP}={}",
            order.data.copy_id
        );
    }
    ControllerError::Temporary(ReasonKind::WaitingForData.into(), reason)
}
