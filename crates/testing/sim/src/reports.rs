//! Collects task statuses for the manager: the latest one per task, one request at a time. Like `swarm_agent`'s
//! reporter.

use std::collections::BTreeMap;

use swarm_proto::v1::TaskStatus;
use swarm_proto::v1::update_task_status_request::TaskStatusUpdate;

/// Statuses that the manager does not have yet.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    waiting: BTreeMap<String, TaskStatus>,
    in_flight: Vec<TaskStatusUpdate>,
}

impl Reports {
    pub(crate) fn report(&mut self, task: &str, status: TaskStatus) {
        self.waiting.insert(task.to_owned(), status);
    }

    pub(crate) fn forget(&mut self, task: &str) {
        self.waiting.remove(task);
    }

    /// The next request; `None` if one is pending or there is nothing to send.
    pub(crate) fn take(&mut self) -> Option<Vec<TaskStatusUpdate>> {
        if !self.in_flight.is_empty() || self.waiting.is_empty() {
            return None;
        }
        let waiting = std::mem::take(&mut self.waiting).into_iter();
        let updates =
            waiting.map(|(task_id, status)| TaskStatusUpdate { task_id, status: Some(status) });
        self.in_flight = updates.collect();
        Some(self.in_flight.clone())
    }

    /// The manager has accepted the last request.
    pub(crate) fn accepted(&mut self) {
        self.in_flight.clear();
    }

    /// The last request may be lost. Its statuses are sent again, unless there are newer ones.
    pub(crate) fn put_back(&mut self) {
        for update in self.in_flight.drain(..) {
            if let Some(status) = update.status {
                self.waiting.entry(update.task_id).or_insert(status);
            }
        }
    }
}
