//! A task's cluster volumes: waits until they are mounted on the node, and gives them to the container.

use std::time::Duration;

use bollard_stubs::models::{DeviceMapping, HostConfig, Mount, MountType};
use swarm_csi::{Mounted, NodeVolumes, VolumeNotReady};
use swarm_proto::v1::mount::Type;
use swarm_proto::v1::{Task, TaskState};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

use crate::controller::ControllerError;

/// How long a task waits before its status says why. Most volumes are mounted sooner.
const QUIET: Duration = Duration::from_secs(1);

/// The cluster volumes of one task.
pub(super) struct TaskVolumes {
    node: NodeVolumes,
    /// The reason for waiting that is in the task's status.
    reason: Mutex<Option<VolumeNotReady>>,
}

impl TaskVolumes {
    pub(super) fn new(node: NodeVolumes, task: &Task) -> Self {
        // The step from READY to STARTING is not recorded, so the container of a ready task may run.
        let state = task.status.as_ref().map(|status| status.state());
        if state.is_some_and(|state| (TaskState::Ready..=TaskState::Running).contains(&state)) {
            node.resume(task);
        }
        Self { node, reason: Mutex::default() }
    }

    /// Waits until the volumes are mounted, or there is a new reason to report.
    pub(super) async fn acquire(&self, task: &Task) -> Result<Vec<Mounted>, ControllerError> {
        if task.volumes.is_empty() {
            return Ok(Vec::new());
        }
        let mut reported = self.reason.lock().await;
        let mut result = self.node.acquire(task, reported.as_ref()).await;
        let deadline = Instant::now() + QUIET;
        while let Err(reason) = result.clone()
            && let Ok(next) = timeout_at(deadline, self.node.acquire(task, Some(&reason))).await
        {
            result = next;
        }
        *reported = result.clone().err();
        result.map_err(|reason| ControllerError::temporary(reason.to_string()))
    }

    pub(super) fn release(&self, task: &Task) {
        self.node.release(task);
    }
}

/// Adds a bind mount for each volume with a file system, and a device for each block volume.
pub(super) fn add(
    host: &mut HostConfig,
    task: &Task,
    volumes: Vec<Mounted>,
) -> Result<(), ControllerError> {
    let mut volumes = volumes.into_iter();
    let mounts = task.container().into_iter().flat_map(|spec| &spec.mounts);
    for mount in mounts.filter(|mount| mount.r#type() == Type::Cluster) {
        let missing =
            || ControllerError::fatal(format!("task has no cluster volume for {}", mount.source));
        let volume = volumes.next().ok_or_else(missing)?;
        let path = Some(volume.path.to_string_lossy().into_owned());
        if volume.is_block {
            host.devices.get_or_insert_default().push(DeviceMapping {
                path_on_host: path,
                path_in_container: Some(mount.target.clone()),
                cgroup_permissions: Some(if mount.readonly { "r" } else { "rw" }.to_owned()),
            });
        } else {
            host.mounts.get_or_insert_default().push(Mount {
                typ: Some(MountType::BIND),
                source: path,
                target: Some(mount.target.clone()),
                read_only: Some(mount.readonly),
                ..Mount::default()
            });
        }
    }
    Ok(())
}
