//! When a volume may leave a node that does not answer.
//!
//! The node's containers may still run and write. Only the plugin's controller can stop that, by detaching the volume
//! from the node. If the plugin does not attach volumes, the volume stays until the node returns or is removed.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use swarm_proto::timestamp::to_system_time;
use swarm_proto::v1::volume_access_mode::{Scope, Sharing};
use swarm_proto::v1::volume_publish_status::State;
use swarm_proto::v1::{Node, Task, Volume, VolumePublishStatus, node_status};
use swarm_store::Tables;

use super::{Uses, access, publication};
use swarm_task_rules::placement::is_active;

/// How long a node is down before it loses its volumes. To the containers that is like a power cut, so a restart of the
/// daemon or a short outage of the network must not cause it.
pub const LOST_AFTER: Duration = Duration::from_secs(10);

/// When a node that is down counts as lost; `None` if it is not down.
pub(super) fn lost_at(node: &Node) -> Option<SystemTime> {
    let status = node.status.as_ref().filter(|it| it.state() == node_status::State::Down)?;
    // A stock manager does not record the time.
    let since = status.down_since.as_ref().or_else(|| node.meta.as_ref()?.updated_at.as_ref())?;
    Some(to_system_time(since) + LOST_AFTER)
}

/// Whether the publication can end without the node's help: the plugin can detach the volume, or the node does not have
/// it mounted.
pub(super) fn can_fence(status: &VolumePublishStatus) -> bool {
    !status.csi_node_id.is_empty()
        || matches!(status.state(), State::PendingPublish | State::PendingUnpublish)
}

/// The tasks of a lost node that can be declared ended, so that their volumes move.
///
/// The orchestrator must have given them up, and they must lose every volume that they keep other tasks from. A volume is
/// detached from a whole node, so all its users there go together or not at all.
pub(super) fn abandoned<'a>(tables: &'a Tables, uses: &Uses, node_id: &str) -> Vec<&'a Task> {
    let contested = |task: &'a Task| {
        let volumes = task.volumes.iter().filter_map(|it| tables.get::<Volume>(&it.id));
        volumes.filter(|volume| is_contested(volume))
    };
    let is_candidate = |task: &&'a Task| {
        !is_active(task)
            && contested(task)
                .any(|volume| uses.tasks(&volume.id, node_id).any(|id| *id == task.id))
            && contested(task).all(|volume| publication(volume, node_id).is_none_or(can_fence))
    };
    let tasks = tables.tasks_by_node(node_id).map(|task| &**task).filter(is_candidate);
    let mut tasks: BTreeMap<&str, &Task> = tasks.map(|task| (task.id.as_str(), task)).collect();
    loop {
        let has_staying_neighbour = |task: &&'a Task| {
            let mut users = contested(task).flat_map(|volume| uses.tasks(&volume.id, node_id));
            users.any(|id| !tasks.contains_key(id.as_str()))
        };
        match tasks.values().copied().find(has_staying_neighbour) {
            Some(task) => tasks.remove(task.id.as_str()),
            None => return tasks.into_values().collect(),
        };
    }
}

/// Whether a user of the volume can keep other tasks from it.
fn is_contested(volume: &Volume) -> bool {
    !matches!(access(volume), (Scope::MultiNode, Sharing::All | Sharing::ReadOnly))
}
