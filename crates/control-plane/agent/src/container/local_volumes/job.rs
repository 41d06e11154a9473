//! The steps of a task that backs up or restores data.
//!
//! The task has a volume of its own for the data, which outlasts a restart of the daemon and goes when the task ends.
//! That volume has no mark, so it never counts as a slot's.

use std::fs;
use std::path::PathBuf;

use bollard_stubs::models::{ContainerCreateBody, Mount, MountType, MountVolumeOptions};
use parking_lot::Mutex;
use swarm_proto::v1::volume_report::Stage;
use swarm_proto::v1::{Task, VolumeOrder, VolumeReport};
use swarm_task_rules::labels::DataJob;
use swarm_task_rules::labels::backup::{ADOPT, STATE_SLOT};
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_blocking;
use tracing::debug;

use super::error::VolumeError;
use super::{LocalVolumes, Order, restored, snapshot};
use crate::controller::ControllerError;
use crate::remarks::Remarks;

const STATE_FILE: &str = "swarm.backup";
/// Tells the job's program which slot it works on.
const SLOT_VARIABLE: &str = "SWARM_SLOT";

/// Asks the node's manager for a backup of the swarm's state. Each request is the way back for its answer.
pub type StateRequests = mpsc::Sender<oneshot::Sender<Result<Vec<u8>, String>>>;

/// What a job's task does about its data.
pub(crate) struct JobData {
    volumes: LocalVolumes,
    kind: DataJob,
    task_id: String,
    /// It does not change once the task has a node. Only a leader that knows no such jobs leaves it out.
    order: Option<VolumeOrder>,
    state: Option<StateRequests>,
    report: Mutex<Option<VolumeReport>>,
    remarks: Remarks,
}

impl JobData {
    /// `None` for other tasks.
    pub(crate) fn new(
        volumes: &LocalVolumes,
        task: &Task,
        state: Option<&StateRequests>,
        remarks: &Remarks,
    ) -> Option<Self> {
        let job = Self {
            kind: DataJob::of_task(task)?,
            volumes: volumes.clone(),
            task_id: task.id.clone(),
            order: task.local_volumes.as_deref().cloned(),
            state: state.cloned(),
            report: Mutex::default(),
            remarks: remarks.clone(),
        };
        // The last daemon may have died just after the task.
        if task.has_ended() {
            job.discard();
        }
        Some(job)
    }

    /// Gives the container its volume, which is empty at first.
    pub(crate) fn complete(&self, body: &mut ContainerCreateBody) -> Result<(), ControllerError> {
        if self.kind.target().is_some() && self.order.is_none() {
            return Err(ControllerError::fatal(
                "the leader runs Docker Engine or an older version, which makes no backups"
                    .to_owned(),
            ));
        }
        body.env.get_or_insert_default().push(format!("{SLOT_VARIABLE}={}", self.slot()));
        body.host_config.get_or_insert_default().mounts.get_or_insert_default().push(Mount {
            typ: Some(MountType::VOLUME),
            source: Some(self.volume_name()),
            target: Some(self.kind.directory().to_owned()),
            read_only: Some(!matches!(self.kind, DataJob::Restore(_))),
            volume_options: Some(MountVolumeOptions {
                no_copy: Some(true),
                ..MountVolumeOptions::default()
            }),
            ..Mount::default()
        });
        Ok(())
    }

    /// Fills that volume. This comes just before the start, so that a delayed task gets no outdated copy.
    pub(crate) async fn supply(&self) -> Result<(), ControllerError> {
        match self.fill().await {
            Ok(()) => Ok(()),
            // The leader is about to end the task, since its data is moving.
            Err(
                error @ VolumeError::Conflict(swarm_slot_copies::node::Conflict::HandedOver(_)),
            ) => Err(ControllerError::temporary(error.to_string())),
            Err(error) => Err(self.failed(&error)),
        }
    }

    /// Called when the container has ended successfully, perhaps several times.
    pub(crate) async fn finish(&self) -> Result<(), ControllerError> {
        let volume_names = self.collect().await.map_err(|error| self.failed(&error))?;
        let report = VolumeReport {
            stage: Stage::Complete.into(),
            copy_id: self.task_id.clone(),
            volume_names,
        };
        *self.report.lock() = Some(report);
        Ok(())
    }

    pub(crate) fn report(&self) -> Option<VolumeReport> {
        self.report.lock().clone()
    }

    /// Removes the task's volume, although the stopped container still refers to it.
    pub(crate) fn discard(&self) {
        let store = self.volumes.store().clone();
        let name = self.volume_name();
        spawn_blocking(move || {
            if let Err(error) = store.remove(&name, true, &|_| Vec::new()) {
                debug!(volume = name, %error, "the volume stays until its container is removed");
            }
        });
    }

    async fn fill(&self) -> Result<(), VolumeError> {
        let directory = self.directory()?;
        let order = Order::from(self.order.clone().unwrap_or_default());
        match &self.kind {
            DataJob::Backup(_, pause_max) => {
                let pause =
                    snapshot::take(&self.volumes, &order, directory, *pause_max, &self.remarks)
                        .await?;
                tracing::info!(
                    task.id = self.task_id,
                    slot = self.slot(),
                    ?pause,
                    "copied the volumes for a backup"
                );
                Ok(())
            }
            DataJob::Restore(_) => {
                spawn_blocking(move || restored::prepare(&order, &directory)).await?
            }
            DataJob::State => {
                let file = self.swarm_state().await.map_err(VolumeError::State)?;
                // Any user of the container may read it. No other user of the node can enter the data root.
                let write = move || {
                    let path = directory.join(STATE_FILE);
                    fs::write(&path, file)?;
                    fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(0o444))
                };
                Ok(spawn_blocking(write).await??)
            }
        }
    }

    async fn swarm_state(&self) -> Result<Vec<u8>, String> {
        let (request, answer) = oneshot::channel();
        if let Some(requests) = &self.state {
            let _ = requests.send(request).await;
        } else {
            drop(request);
        }
        answer.await.map_err(|_| "the daemon is stopping".to_owned())?
    }

    /// Returns the names of the volumes that the task has backed up or restored.
    async fn collect(&self) -> Result<Vec<String>, VolumeError> {
        let directory = self.directory()?;
        match &self.kind {
            DataJob::State => Ok(Vec::new()),
            DataJob::Backup(..) => Ok(restored::names_in(&directory)?),
            DataJob::Restore(_) => {
                let volumes = self.volumes.clone();
                let order = self.order.clone().unwrap_or_default();
                let names = order.mounted_names.clone();
                let id = self.task_id.clone();
                spawn_blocking(move || restored::store(&volumes, order, &id, &directory)).await??;
                let slot = self.slot();
                let service = slot.rsplit_once('.').map_or(slot, |(service, _)| service);
                // The job's history shows earlier restores too.
                let now = swarm_base::log::rfc3339(std::time::SystemTime::now());
                self.remarks.outcome(format!(
                    "restored {slot} at {now}; to use this copy, give {service} the label {ADOPT}={}",
                    self.task_id
                ));
                Ok(names)
            }
        }
    }

    fn failed(&self, error: &VolumeError) -> ControllerError {
        let what = if matches!(self.kind, DataJob::Restore(_)) { "restore" } else { "back up" };
        ControllerError::fatal(format!("failed to {what} {}: {error}", self.slot()))
    }

    fn slot(&self) -> &str {
        self.order
            .as_ref()
            .and_then(|order| order.data.as_ref())
            .map_or(STATE_SLOT, |data| &data.slot)
    }

    fn volume_name(&self) -> String {
        format!("swarm-job-{}", self.task_id)
    }

    fn directory(&self) -> Result<PathBuf, VolumeError> {
        let name = self.volume_name();
        self.volumes.named(&name).map(|volume| volume.data).ok_or(VolumeError::Removed(name))
    }
}
