//! Tells the leader of the volumes that only a task's image declares, since the task then has data on this node.

use swarm_engine::Engine;
use swarm_proto::v1::{Task, VolumeReport};
use swarm_slot_copies::leader::has_node_data;
use swarm_task_rules::labels::scratch::is_scratch;

/// `None` if there are none, or if the task's own mounts tell the leader as much.
pub(super) fn report(engine: &Engine, task: &Task, container: &str) -> Option<VolumeReport> {
    let own = &task.container()?.mounts;
    if has_node_data(task) {
        return None;
    }
    let mounts = engine.inspect(container).ok()?.mounts?;
    let volumes =
        mounts.into_iter().filter(|mount| mount.name.as_ref().is_some_and(|it| !it.is_empty()));
    let mut targets = volumes.filter_map(|mount| mount.destination);
    let is_own = |target: &str| own.iter().any(|it| it.target.trim_end_matches('/') == target);
    let target = targets.find(|target| !is_own(target) && !is_scratch(task, target))?;
    Some(VolumeReport { stray_paths: vec![target], ..VolumeReport::default() })
}
