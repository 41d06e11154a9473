//! The way of the nodes' reports to the scaler. They bypass the store, because they are worthless within seconds.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use swarm_proto::id::TaskId;
use swarm_proto::load::TaskLoad;
use swarm_proto::v1::Task;
use swarm_store::Tables;

/// The newest report for each task that the scaler has not taken yet. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Reports(Arc<Mutex<BTreeMap<TaskId, TaskLoad>>>);

impl Reports {
    /// Adds a node's report. Drops the load of tasks that are not the node's, and numbers that can't be measured.
    pub fn add(&self, tables: &Tables, node_id: &str, loads: Vec<TaskLoad>) {
        let is_valid = |load: &TaskLoad| {
            tables.get::<Task>(&load.task_id).is_some_and(|task| task.node_id == node_id)
                && (0.0..f64::INFINITY).contains(&load.requests)
        };
        let valid: Vec<TaskLoad> = loads.into_iter().filter(is_valid).collect();
        self.0.lock().extend(valid.into_iter().map(|load| (load.task_id.as_str().into(), load)));
    }

    pub(super) fn take(&self) -> BTreeMap<TaskId, TaskLoad> {
        std::mem::take(&mut self.0.lock())
    }
}
