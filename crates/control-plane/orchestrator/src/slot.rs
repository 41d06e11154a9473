//! Slots: the positions of a service, each filled by one task after another.

use std::sync::Arc;

use swarm_proto::id::{NodeId, ServiceId};
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::{Node, Service, Task};
use swarm_store::Tables;

/// Identifies a slot: by number for replicated services and jobs, by node for global ones.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SlotKey {
    pub(crate) service_id: ServiceId,
    /// 0 for global services, and for the first slot of a job.
    pub(crate) number: u64,
    /// Empty for numbered slots.
    pub(crate) node_id: NodeId,
}

impl SlotKey {
    /// The slot of `service` that a task fills.
    pub(crate) fn of(service: &Service, task: &Task) -> Self {
        Self::new(task, matches!(service.mode(), Some(Mode::Global(_) | Mode::GlobalJob(_))))
    }

    /// The slot that a task fills; a best guess if its service was deleted.
    pub(crate) fn find(tables: &Tables, task: &Task) -> Self {
        match tables.get::<Service>(&task.service_id) {
            Some(service) => Self::of(service, task),
            None => Self::new(task, task.slot == 0),
        }
    }

    /// A slot of a replicated service.
    pub(crate) fn numbered(service: &Service, number: u64) -> Self {
        Self { service_id: service.id.as_str().into(), number, node_id: NodeId::default() }
    }

    /// The slot of a global service on a node.
    pub(crate) fn on_node(service: &Service, node: &Node) -> Self {
        let node_id = node.id.as_str().into();
        Self { service_id: service.id.as_str().into(), number: 0, node_id }
    }

    fn new(task: &Task, is_global: bool) -> Self {
        let node_id = if is_global { task.node_id.as_str().into() } else { NodeId::default() };
        Self { service_id: task.service_id.as_str().into(), number: task.slot, node_id }
    }

    /// All stored tasks of this slot, including dead ones.
    pub(crate) fn tasks(&self, tables: &Tables) -> Vec<Arc<Task>> {
        if self.node_id.is_empty() {
            return tables.tasks_by_slot(&self.service_id, self.number).cloned().collect();
        }
        // All tasks of a global service have the same number, and there may be thousands of them.
        let is_own = |task: &&Arc<Task>| task.service_id == *self.service_id;
        tables.tasks_by_node(&self.node_id).filter(is_own).cloned().collect()
    }
}
