//! Queues task statuses for the manager. It keeps the newest one of each task, and sends them in batches.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::{Mutex, MutexGuard};
use swarm_mixed_overlay::MixedOverlays;
use swarm_proto::id::TaskId;
use swarm_proto::v1::update_task_status_request::TaskStatusUpdate;
use swarm_proto::v1::{TaskState, TaskStatus};
use tokio::sync::Notify;

/// The maximum number of statuses in a request. It keeps the request far below gRPC's 4 MiB.
const BATCH_MAX: usize = 1000;

/// The statuses of the node's tasks, and which of them the manager does not have yet. A newer status of a task replaces the older one.
#[derive(Default)]
pub(crate) struct Reporter {
    /// Gets every status at once, whether or not a manager can be reached.
    overlays: Option<MixedOverlays>,
    statuses: Mutex<Statuses>,
    reported: Notify,
}

#[derive(Debug, Default)]
struct Statuses {
    /// The newest status of each task.
    newest: BTreeMap<TaskId, TaskStatus>,
    /// The tasks whose newest status has yet to be sent.
    waiting: BTreeSet<TaskId>,
    /// The tasks that start again while the managers know them as running.
    restarted: BTreeSet<TaskId>,
}

impl Reporter {
    pub(crate) fn new(overlays: Option<MixedOverlays>) -> Self {
        Self { overlays, ..Self::default() }
    }

    /// Managers ignore a step back, and would send requests to the task. So it counts as running but not ready.
    pub(crate) fn note_restart(&self, task: &str) {
        self.statuses().restarted.insert(task.into());
    }

    pub(crate) fn report(&self, task: &str, mut status: TaskStatus) {
        self.overlays.iter().for_each(|overlays| overlays.report(task, &status));
        let mut statuses = self.statuses();
        if status.state() < TaskState::Running && statuses.restarted.contains(task) {
            status.set_state(TaskState::Running);
            status.is_unready = true;
            status.is_primary = false;
        }
        statuses.newest.insert(task.into(), status);
        statuses.waiting.insert(task.into());
        self.reported.notify_one();
    }

    /// Sends a task's status again if the manager has another one. It may have been restored from a backup, or have lost
    /// the end of its log to `--force-new-cluster`. A stock leader drops the fields that only we have.
    pub(crate) fn correct(&self, task: &str, known: Option<&TaskStatus>) {
        let version = |status: &TaskStatus| {
            let ours =
                (status.fetched_image.clone(), status.dns_names.is_empty(), status.is_unready);
            (status.state, status.timestamp, status.is_primary, ours)
        };
        let mut statuses = self.statuses();
        if statuses.newest.get(task).is_some_and(|own| Some(version(own)) != known.map(version)) {
            statuses.waiting.insert(task.into());
            self.reported.notify_one();
        }
    }

    pub(crate) fn remove(&self, task: &str) {
        let mut statuses = self.statuses();
        statuses.newest.remove(task);
        statuses.waiting.remove(task);
        statuses.restarted.remove(task);
    }

    /// Waits for statuses and takes a batch. Dropping the future loses none.
    pub(crate) async fn take(&self) -> Vec<TaskStatusUpdate> {
        loop {
            let reported = self.reported.notified();
            let batch = self.batch();
            if !batch.is_empty() {
                return batch;
            }
            reported.await;
        }
    }

    fn batch(&self) -> Vec<TaskStatusUpdate> {
        let mut statuses = self.statuses();
        let mut batch = Vec::new();
        while batch.len() < BATCH_MAX
            && let Some(task_id) = statuses.waiting.pop_first()
        {
            let status = statuses.newest.get(&task_id).cloned();
            batch.push(TaskStatusUpdate { task_id: task_id.into(), status });
        }
        batch
    }

    /// Puts back the tasks of a batch that could not be sent.
    pub(crate) fn put_back(&self, batch: Vec<TaskStatusUpdate>) {
        let mut statuses = self.statuses();
        for update in batch {
            if statuses.newest.contains_key(&update.task_id) {
                statuses.waiting.insert(update.task_id.into());
            }
        }
        self.reported.notify_one();
    }

    fn statuses(&self) -> MutexGuard<'_, Statuses> {
        self.statuses.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_proto::v1::TaskState;

    fn status(state: TaskState) -> TaskStatus {
        TaskStatus { state: state.into(), ..TaskStatus::default() }
    }

    #[tokio::test]
    async fn keeps_the_newest_status_of_each_task() {
        let reporter = Reporter::default();
        reporter.report("a", status(TaskState::Accepted));
        reporter.report("a", status(TaskState::Running));
        reporter.report("b", status(TaskState::Preparing));
        let batch = reporter.take().await;
        assert_eq!(batch.len(), 2);
        assert_eq!(batch[0].status, Some(status(TaskState::Running)));
        reporter.report("a", status(TaskState::Failed));
        reporter.put_back(batch);
        let again = reporter.take().await;
        assert_eq!(again[0].status, Some(status(TaskState::Failed)));
        assert_eq!(again[1].status, Some(status(TaskState::Preparing)));
    }

    #[test]
    fn repeats_only_what_the_manager_has_forgotten() {
        let reporter = Reporter::default();
        for task in ["known", "forgotten"] {
            reporter.report(task, status(TaskState::Shutdown));
        }
        assert_eq!(reporter.batch().len(), 2);
        reporter.correct("known", Some(&status(TaskState::Shutdown)));
        reporter.correct("forgotten", Some(&status(TaskState::Running)));
        reporter.correct("new", Some(&status(TaskState::Assigned)));
        let update = TaskStatusUpdate {
            task_id: "forgotten".into(),
            status: Some(status(TaskState::Shutdown)),
        };
        assert_eq!(reporter.batch(), [update]);
    }
}
