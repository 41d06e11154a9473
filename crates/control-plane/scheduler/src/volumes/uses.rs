//! The index of the tasks that use each volume. A task uses its volumes from its assignment until it has ended.

use std::collections::BTreeMap;

use swarm_proto::id::{NodeId, TaskId, VolumeId};
use swarm_proto::v1::Task;
use swarm_store::{Delta, Tables};

use super::cluster_mounts;
use swarm_task_rules::placement::is_placed;

/// The users of all volumes. Empty while no task has a cluster volume.
#[derive(Debug, Default)]
pub(crate) struct Uses(BTreeMap<VolumeId, Users>);

/// The users of one volume.
#[derive(Debug, Default)]
struct Users {
    /// Whether a task writes, by node and task.
    by_node: BTreeMap<NodeId, BTreeMap<TaskId, bool>>,
    writers: usize,
}

impl Uses {
    pub(crate) fn new(tables: &Tables) -> Self {
        let mut uses = Self::default();
        tables.iter::<Task>().filter(|task| is_placed(task)).for_each(|task| uses.add(task));
        uses
    }

    /// Follows a change of a task. Returns whether the task stopped using volumes.
    pub(crate) fn observe(&mut self, delta: &Delta<Task>) -> bool {
        let old = delta.old.as_ref().filter(|old| !old.volumes.is_empty() && is_placed(old));
        let new = delta.new.as_ref().filter(|new| is_placed(new));
        old.into_iter().for_each(|old| self.remove(old));
        new.into_iter().for_each(|new| self.add(new));
        old.is_some() && new.is_none()
    }

    /// Counts a task, unless it is counted already.
    pub(crate) fn add(&mut self, task: &Task) {
        let Some(spec) = task.spec.as_ref().filter(|_| !task.volumes.is_empty()) else { return };
        for (attachment, mount) in task.volumes.iter().zip(cluster_mounts(spec)) {
            let users = self.0.entry(attachment.id.as_str().into()).or_default();
            let tasks = users.by_node.entry(task.node_id()).or_default();
            let writes = tasks.entry(task.task_id()).or_default();
            if !mount.readonly && !std::mem::replace(writes, true) {
                users.writers += 1;
            }
        }
    }

    pub(super) fn remove(&mut self, task: &Task) {
        for attachment in &task.volumes {
            let Some(users) = self.0.get_mut(&attachment.id) else { continue };
            let Some(tasks) = users.by_node.get_mut(&task.node_id) else { continue };
            users.writers -= usize::from(tasks.remove(&task.id) == Some(true));
            if tasks.is_empty() {
                users.by_node.remove(&task.node_id);
            }
            if users.by_node.is_empty() {
                self.0.remove(&attachment.id);
            }
        }
    }

    /// The volumes that have users.
    pub(super) fn volumes(&self) -> impl Iterator<Item = &VolumeId> {
        self.0.keys()
    }

    /// The nodes with users of a volume.
    pub(super) fn nodes(&self, volume_id: &str) -> impl Iterator<Item = &NodeId> {
        self.0.get(volume_id).into_iter().flat_map(|users| users.by_node.keys())
    }

    /// The IDs of the tasks that use a volume on a node.
    pub(super) fn tasks(&self, volume_id: &str, node_id: &str) -> impl Iterator<Item = &TaskId> {
        let tasks = self.0.get(volume_id).and_then(|users| users.by_node.get(node_id));
        tasks.into_iter().flat_map(BTreeMap::keys)
    }

    pub(super) fn is_on(&self, volume_id: &str, node_id: &str) -> bool {
        self.tasks(volume_id, node_id).next().is_some()
    }

    pub(super) fn has_writer(&self, volume_id: &str) -> bool {
        self.0.get(volume_id).is_some_and(|users| users.writers > 0)
    }
}
