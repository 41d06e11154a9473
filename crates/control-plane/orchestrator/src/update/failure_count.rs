//! Monitors the tasks that an update created, and detects if too many fail early.
//!
//! A task counts as failed if it ended by itself or could not be started, between its creation and the end of its
//! monitoring period. Tasks that were stopped (because the service was scaled down, or the node was drained or rebooted)
//! say nothing about the new version, and don't count; in SwarmKit they do.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use swarm_proto::id::TaskId;
use swarm_proto::v1::Task;

use super::changed::Changed;
use crate::plan::Plan;
use crate::task::has_ended_by_itself;

/// The tasks that an update created, and which of them failed.
#[derive(Debug)]
pub(super) struct FailureCount {
    /// The monitored tasks, and when each started running.
    watched: BTreeMap<TaskId, Option<SystemTime>>,
    failed: BTreeSet<TaskId>,
    slots_total: usize,
}

impl FailureCount {
    /// For an update of this many slots, which has already created these tasks.
    pub(super) fn new(slots_total: usize, created: BTreeMap<TaskId, Option<SystemTime>>) -> Self {
        Self { watched: created, failed: BTreeSet::new(), slots_total }
    }

    /// Adds a new task.
    pub(super) fn watch(&mut self, id: TaskId) {
        self.watched.insert(id, None);
    }

    /// The monitored tasks, and when each started running.
    pub(super) fn watched(&self) -> &BTreeMap<TaskId, Option<SystemTime>> {
        &self.watched
    }

    /// Records that a task started running; ignores tasks that are not monitored.
    pub(super) fn came_up(&mut self, id: &str, now: SystemTime) {
        if let Some(at) = self.watched.get_mut(id) {
            at.get_or_insert(now);
        }
    }

    /// The number of failures so far.
    pub(super) fn failed(&self) -> usize {
        self.failed.len()
    }

    /// Counts new failures. Returns the first task whose failure exceeds `ratio_max` of the slots, if any.
    pub(super) fn judge(
        &mut self,
        plan: &Plan,
        changed: Changed<'_>,
        period: Duration,
        ratio_max: f32,
    ) -> Option<TaskId> {
        let ended: Vec<TaskId> = match changed {
            Changed::Everything => self.watched.keys().cloned().collect(),
            Changed::Tasks(tasks) => tasks.iter().cloned().collect(),
        };
        let has_failed =
            |id: &TaskId| plan.tables.get::<Task>(id).is_some_and(|it| has_ended_by_itself(it));
        // An update that continues after failures still reports their number, so all are counted.
        let mut excess = None;
        for id in ended.into_iter().filter(has_failed) {
            // A task counts only once, however often it changes after its failure.
            let Some(up_at) = self.watched.remove(&id) else { continue };
            let was_up = up_at.map(|at| plan.now.duration_since(at).unwrap_or_default());
            if was_up.is_some_and(|was_up| was_up > period) {
                continue;
            }
            self.failed.insert(id.clone());
            if self.failed.len() as f32 / self.slots_total as f32 > ratio_max {
                excess.get_or_insert(id);
            }
        }
        excess
    }
}
