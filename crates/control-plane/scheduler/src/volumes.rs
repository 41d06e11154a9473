//! Cluster volumes: which volumes a task gets, and on which nodes they are published.
//!
//! `choice` is the scheduler's last filter. `publications` is a control loop that follows the placed tasks, and `loss`
//! decides when a volume leaves a lost node. The crate `csi` calls the plugins. Mirrors SwarmKit's
//! `manager/scheduler/volumes.go` and `manager/orchestrator/volumeenforcer`.

mod choice;
mod loss;
mod publications;
mod uses;

use swarm_proto::v1::volume_access_mode::{Scope, Sharing};
use swarm_proto::v1::{Mount, TaskSpec, Volume, VolumePublishStatus, mount, task_spec};

pub use choice::reaches;
pub(crate) use choice::{Obstacle, Request, choose};
pub use loss::LOST_AFTER;
pub use publications::Publications;
pub(crate) use uses::Uses;

/// The mounts of cluster volumes. A placed task has one attachment for each, in the same order.
pub fn cluster_mounts(spec: &TaskSpec) -> impl Iterator<Item = &Mount> {
    let mounts: &[Mount] = match &spec.runtime {
        Some(task_spec::Runtime::Container(container)) => &container.mounts,
        _ => &[],
    };
    mounts.iter().filter(|mount| mount.r#type() == mount::Type::Cluster)
}

fn access(volume: &Volume) -> (Scope, Sharing) {
    let mode = volume.spec.as_ref().and_then(|spec| spec.access_mode.as_ref());
    mode.map_or((Scope::SingleNode, Sharing::None), |mode| (mode.scope(), mode.sharing()))
}

/// Whether the volume may be published on one node only.
fn is_exclusive(volume: &Volume) -> bool {
    matches!(access(volume), (Scope::SingleNode, _) | (_, Sharing::None))
}

fn publication<'a>(volume: &'a Volume, node_id: &str) -> Option<&'a VolumePublishStatus> {
    volume.publish_status.iter().find(|status| status.node_id == node_id)
}
