//! The handle of a node's cluster volumes, for its agent: assignments go in, and paths and reports come out.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use swarm_proto::id::VolumeId;
use swarm_proto::v1::assignment::Item;
use swarm_proto::v1::assignment_change::AssignmentAction;
use swarm_proto::v1::update_volume_status_request::VolumeStatusUpdate;
use swarm_proto::v1::volume_access_mode::AccessType;
use swarm_proto::v1::{AssignmentChange, NodeCsiInfo, Task, VolumeAttachment};
use swarm_scheduler::volumes::cluster_mounts;
use tokio::sync::watch;

use super::records::Records;
use super::{LocalVolume, WaitReason, Wish, driver, monitor};
use crate::discovery::Plugins;

/// How long a node that leaves its swarm waits for its volumes to be unmounted. The rest follows in the background.
const LEAVE_MAX: Duration = Duration::from_secs(5);

/// The secrets that the managers have sent to this node.
pub trait Secrets: Send + Sync {
    /// The data of the secret with this ID.
    fn data(&self, id: &str) -> Option<Vec<u8>>;
}

/// A volume that a task's container may use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mounted {
    /// Its path on the host.
    pub path: PathBuf,
    /// Whether the path is a block device instead of a directory.
    pub is_block: bool,
}

/// A task has to wait for one of its volumes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("waiting for cluster volume {volume}: {reason}")]
pub struct VolumeNotReady {
    /// The name or group by which the task's mount refers to the volume.
    volume: String,
    reason: WaitReason,
}

/// The cluster volumes of this node. Clones share them.
#[derive(Clone)]
pub struct NodeVolumes(Arc<SharedVolumes>);

pub(super) struct SharedVolumes {
    pub(super) directory: PathBuf,
    pub(super) records: Records,
    pub(super) plugins: Plugins,
    pub(super) state: watch::Sender<VolumesState>,
    infos: watch::Sender<Vec<NodeCsiInfo>>,
}

pub(super) struct VolumesState {
    pub(super) volumes: BTreeMap<VolumeId, LocalVolume>,
    pub(super) secrets: Option<Arc<dyn Secrets>>,
}

impl NodeVolumes {
    /// Reads the records in `directory`, which also gets the mount points. It is created when a volume needs it.
    pub fn open(directory: &Path, plugins: Plugins) -> Self {
        // Plugins have working directories of their own.
        let directory = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
        let records = Records(directory.join("records"));
        let loaded = records.load().into_iter();
        let volumes = loaded
            .map(|it| (it.assignment.id.as_str().into(), LocalVolume::restored(it)))
            .collect();
        let state = watch::Sender::new(VolumesState { volumes, secrets: None });
        Self(Arc::new(SharedVolumes {
            directory,
            records,
            plugins,
            state,
            infos: watch::Sender::default(),
        }))
    }

    /// Mounts and unmounts volumes, for as long as the daemon runs.
    pub async fn run(self) {
        driver::run(&self.0).await;
    }

    /// Keeps [`NodeVolumes::infos`] up to date, for as long as the node is in a swarm.
    pub async fn monitor_plugins(self) {
        monitor::run(&self.0.plugins, &self.0.infos).await;
    }

    /// The node's plugins.
    pub fn plugins(&self) -> Plugins {
        self.0.plugins.clone()
    }

    /// Whether a plugin has a volume that is or will be mounted here. `is_plugin` recognises its names.
    pub fn need(&self, is_plugin: impl Fn(&str) -> bool) -> bool {
        self.0.state.borrow().volumes.values().any(|volume| volume.needs(&is_plugin))
    }

    /// What the CSI plugins say about this node, for its description.
    pub fn infos(&self) -> watch::Receiver<Vec<NodeCsiInfo>> {
        self.0.infos.subscribe()
    }

    /// Sets where the secrets of volumes are found.
    pub fn set_secrets(&self, secrets: Arc<dyn Secrets>) {
        self.0.state.send_modify(|state| state.secrets = Some(secrets));
    }

    /// Applies the volumes in a message of the managers. A complete message has all of them.
    pub fn assign(&self, is_complete: bool, changes: Vec<AssignmentChange>) {
        self.0.state.send_if_modified(|state| {
            let mut is_changed = is_complete;
            if is_complete {
                state.volumes.values_mut().for_each(|volume| volume.wish = Wish::Nothing);
            }
            for change in &changes {
                let item = change.assignment.as_ref().and_then(|it| it.item.as_ref());
                let Some(Item::Volume(volume)) = item else { continue };
                // The ID becomes the name of files.
                if volume.id.is_empty() || !volume.id.bytes().all(|it| it.is_ascii_alphanumeric()) {
                    continue;
                }
                state.volumes.entry(volume.id.as_str().into()).or_default().wish =
                    match change.action() {
                        AssignmentAction::Update => Wish::Publish(volume.clone()),
                        AssignmentAction::Remove => Wish::Release(volume.clone()),
                    };
                is_changed = true;
            }
            is_changed
        });
    }

    /// Gives a task all its volumes, in the order of its mounts. They stay mounted until [`NodeVolumes::release`].
    ///
    /// # Errors
    /// Why the task has to wait. While the reason is `known`, this call waits instead.
    pub async fn acquire(
        &self,
        task: &Task,
        known: Option<&VolumeNotReady>,
    ) -> Result<Vec<Mounted>, VolumeNotReady> {
        let mut changes = self.0.state.subscribe();
        loop {
            let mut result = Ok(Vec::new());
            self.0.state.send_if_modified(|state| {
                result = uses(task).map(|(it, writes)| state.offer(&task.id, it, writes)).collect();
                if result.is_ok() {
                    state.hold(task);
                }
                false
            });
            match result {
                Err(reason) if known == Some(&reason) => drop(changes.changed().await),
                result => return result,
            }
        }
    }

    /// Keeps the volumes of a task that an earlier daemon may have started.
    pub fn resume(&self, task: &Task) {
        self.0.state.send_if_modified(|state| {
            state.hold(task);
            false
        });
    }

    /// Notes that a task's container has stopped for good.
    pub fn release(&self, task: &Task) {
        self.0.state.send_if_modified(|state| {
            for attachment in &task.volumes {
                state.volumes.get_mut(&attachment.id).map(|volume| volume.holders.remove(&task.id));
            }
            !task.volumes.is_empty()
        });
    }

    /// Waits until there is something to tell the managers. It is returned again until [`NodeVolumes::reported`].
    pub async fn reports(&self) -> Vec<VolumeStatusUpdate> {
        let mut reports = Vec::new();
        let mut changes = self.0.state.subscribe();
        // The sender lives as long as `self`.
        let _ = changes
            .wait_for(|state| {
                reports = state.volumes.values().filter_map(LocalVolume::report).collect();
                !reports.is_empty()
            })
            .await;
        reports
    }

    /// Notes that the managers have accepted these reports.
    pub fn reported(&self, reports: Vec<VolumeStatusUpdate>) {
        self.0.state.send_modify(|state| {
            for report in reports {
                if let Some(volume) = state.volumes.get_mut(&report.id) {
                    volume.reported(report);
                }
            }
        });
    }

    /// Unmounts all volumes, because the node has left its swarm and removed its tasks.
    pub async fn leave(&self) {
        self.0.state.send_modify(|state| {
            state.secrets = None;
            for volume in state.volumes.values_mut() {
                volume.wish = Wish::Nothing;
                volume.holders.clear();
            }
        });
        let mut changes = self.0.state.subscribe();
        let _ = tokio::time::timeout(LEAVE_MAX, changes.wait_for(|it| it.volumes.is_empty())).await;
    }
}

impl VolumesState {
    fn offer(
        &self,
        task_id: &str,
        wanted: &VolumeAttachment,
        writes: bool,
    ) -> Result<Mounted, VolumeNotReady> {
        let volume = self.volumes.get(&wanted.id).ok_or(WaitReason::NotAttached);
        let offer = volume.and_then(|volume| volume.offer(task_id, writes));
        let (path, assignment) =
            offer.map_err(|reason| VolumeNotReady { volume: wanted.source.clone(), reason })?;
        let access = assignment.access_mode.as_ref().and_then(|mode| mode.access_type.as_ref());
        Ok(Mounted {
            path: path.to_owned(),
            is_block: matches!(access, Some(AccessType::Block(_))),
        })
    }

    fn hold(&mut self, task: &Task) {
        for (attachment, writes) in uses(task) {
            let volume = self.volumes.entry(attachment.id.as_str().into()).or_default();
            *volume.holders.entry(task.task_id()).or_default() |= writes;
        }
    }
}

/// A task's volumes, and whether it writes to each.
fn uses(task: &Task) -> impl Iterator<Item = (&VolumeAttachment, bool)> {
    let mounts = task.spec.iter().flat_map(|spec| cluster_mounts(spec));
    task.volumes.iter().zip(mounts.map(|mount| !mount.readonly))
}
