//! The delay of a task with desired state READY: why it has not started yet, and until when.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use swarm_proto::timestamp::to_system_time;
use swarm_proto::v1::update_config::UpdateOrder;
use swarm_proto::v1::{Node, Task, TaskState};
use swarm_store::Tables;

use crate::defaults::restart_delay;
use crate::restart::backoff;
use crate::slot::SlotKey;
use crate::task::{created_at, is_stopped};

/// Why a task is not started yet.
#[derive(Debug, Clone)]
pub(crate) struct Delay {
    pub(crate) start_at: SystemTime,
    /// With stop-first, the task also waits until the other tasks of its slot have stopped. That wait has no time limit,
    /// since a grace period has none. It ends early only if the other task's node is down.
    pub(crate) order: UpdateOrder,
    /// The ID of the task that it waits for at present.
    pub(crate) wait_for: Option<String>,
    /// Whether the delayed task has ended in the meantime and must be replaced after the delay. This prevents a tight
    /// loop if a task fails while it is being prepared.
    pub(crate) failed: bool,
    /// When to write the reason for waiting to the task's status, if it isn't there yet.
    pub(crate) report_at: Option<SystemTime>,
}

impl Delay {
    pub(crate) fn new(start_at: SystemTime, order: UpdateOrder) -> Self {
        Self { start_at, order, wait_for: None, failed: false, report_at: None }
    }

    /// The task that must stop before `task` may start.
    pub(crate) fn predecessor(&self, tables: &Tables, task: &Task) -> Option<Arc<Task>> {
        if self.order == UpdateOrder::StartFirst {
            return None;
        }
        stopping(tables, &SlotKey::find(tables, task), &task.id)
    }

    /// The same delay, but ending no later than if it began now: the clock may have been set back in the meantime.
    pub(crate) fn shortened(&self, now: SystemTime, task: &Task) -> Self {
        let start_at = self.start_at.min(now + length(task));
        Self { failed: self.failed, ..Self::new(start_at, self.order) }
    }

    /// The delay of a task that an earlier leader left with desired state READY: the rest of its restart delay, and any
    /// task of its slot that is still stopping.
    pub(crate) fn reconstruct(now: SystemTime, tables: &Tables, task: &Task) -> Self {
        let status = task.status.as_ref();
        let since =
            status.and_then(|status| status.applied_at.as_ref().or(status.timestamp.as_ref()));
        let delay = if replaces_running_task(tables, task) { Duration::ZERO } else { length(task) };
        let start_at = backoff::until(task)
            .or_else(|| since.map(|since| to_system_time(since) + delay))
            .unwrap_or(now + delay)
            .min(now + delay);
        Self { failed: task.has_ended(), ..Self::new(start_at, UpdateOrder::StopFirst) }
    }
}

/// Whether the task before this one was told to stop while it ran, as in an update or a drain. That is no restart.
fn replaces_running_task(tables: &Tables, task: &Task) -> bool {
    let slot = SlotKey::find(tables, task).tasks(tables);
    let others = slot.iter().filter(|other| other.id != task.id);
    let previous = others.max_by_key(|other| created_at(other));
    previous.is_some_and(|it| it.is_running() && it.desired_state() > TaskState::Complete)
}

/// The total delay of a task's start.
fn length(task: &Task) -> Duration {
    match backoff::until(task) {
        Some(until) => until.duration_since(created_at(task)).unwrap_or_default(),
        None => restart_delay(task),
    }
}

/// A task of a slot, other than `except`, that should stop and hasn't yet.
pub(crate) fn stopping(tables: &Tables, slot: &SlotKey, except: &str) -> Option<Arc<Task>> {
    slot.tasks(tables).into_iter().find(|task| task.id != except && is_stopping(tables, task))
}

/// Whether a task should stop, hasn't yet, and is expected to.
pub(crate) fn is_stopping(tables: &Tables, task: &Task) -> bool {
    task.desired_state() > TaskState::Complete && may_stop(tables, task)
}

/// Whether a task has not stopped, and its node can still report that it has.
fn may_stop(tables: &Tables, task: &Task) -> bool {
    let node = tables.get::<Node>(&task.node_id);
    !is_stopped(task) && (task.node_id.is_empty() || node.is_some_and(|node| !node.is_down()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_is_shortened_if_the_clock_went_back() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let delay = Delay { failed: true, ..Delay::new(at(1005), UpdateOrder::StopFirst) };
        for (now, start_at) in [(1000, 1005), (1003, 1005), (10, 15)] {
            // Without a restart policy, a task waits for five seconds.
            let cut = delay.shortened(at(now), &Task::default());
            assert_eq!(cut.start_at, at(start_at), "at {now}");
            assert!(cut.failed);
        }
    }
}
