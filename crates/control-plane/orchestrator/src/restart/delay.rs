//! The delay of a task with desired state READY: why it has not started yet, and until when.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use swarm_proto::timestamp::to_system_time;
use swarm_proto::v1::{Node, Task, TaskState};
use swarm_store::Tables;

use crate::defaults::restart_delay;
use crate::restart::backoff;
use crate::slot::SlotKey;
use crate::stop_delay;
use crate::task::{created_at, is_dead, is_down, is_stopped};

/// How long a replacement waits for its predecessor to stop. An unresponsive node must not block it forever.
const OLD_TASK_TIMEOUT: Duration = Duration::from_secs(60);

/// Why a task is not started yet.
#[derive(Debug, Clone)]
pub(crate) struct Delay {
    pub(crate) start_at: SystemTime,
    /// The task to wait for, and when to stop waiting.
    pub(crate) wait_for: Option<(String, SystemTime)>,
    /// Whether the delayed task has ended in the meantime and must be replaced after the delay. This prevents a tight
    /// loop if a task fails while it is being prepared.
    pub(crate) failed: bool,
    /// When to write the reason for waiting to the task's status, if it isn't there yet.
    pub(crate) report_at: Option<SystemTime>,
}

impl Delay {
    /// The earliest end of a delay; `None` if it is over.
    pub(crate) fn postponed(&self, now: SystemTime, tables: &Tables) -> Option<SystemTime> {
        if now < self.start_at {
            return Some(self.start_at);
        }
        let (old, until) = self.wait_for.as_ref()?;
        let runs = tables.get::<Task>(old).is_some_and(|task| may_stop(tables, task));
        (runs && now < *until).then_some(*until)
    }

    /// The same delay, but ending no later than if it began now: the clock may have been set back in the meantime.
    pub(crate) fn shortened(&self, now: SystemTime, tables: &Tables, task: &Task) -> Self {
        let latest = now + old_task_timeout(tables, task);
        let wait_for = self.wait_for.as_ref().map(|(old, until)| (old.clone(), latest.min(*until)));
        Self {
            start_at: self.start_at.min(now + length(task)),
            wait_for,
            failed: self.failed,
            report_at: None,
        }
    }

    /// The delay of a task that an earlier leader left with desired state READY: the rest of its restart delay, and any
    /// task of its slot that is still stopping.
    pub(crate) fn reconstruct(now: SystemTime, tables: &Tables, task: &Task) -> Self {
        let status = task.status.as_ref();
        let since =
            status.and_then(|status| status.applied_at.as_ref().or(status.timestamp.as_ref()));
        let delay = length(task);
        let start_at = backoff::until(task)
            .or_else(|| since.map(|since| to_system_time(since) + delay))
            .unwrap_or(now + delay)
            .min(now + delay);
        let predecessor = stopping(tables, &SlotKey::find(tables, task), &task.id);
        let wait_for =
            predecessor.map(|other| (other.id.clone(), now + old_task_timeout(tables, task)));
        Self { start_at, wait_for, failed: is_dead(task), report_at: None }
    }
}

/// How long a replacement in the slot of `task` waits for the slot's old tasks, which may have stop delays.
pub(crate) fn old_task_timeout(tables: &Tables, task: &Task) -> Duration {
    let tasks = SlotKey::find(tables, task).tasks(tables);
    let stopping = tasks.iter().filter(|task| is_stopping(tables, task));
    OLD_TASK_TIMEOUT + stopping.map(|task| stop_delay::of_task(task)).max().unwrap_or_default()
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
    task.desired_state > TaskState::Complete as i32 && may_stop(tables, task)
}

/// Whether a task has not stopped, and its node can still report that it has.
fn may_stop(tables: &Tables, task: &Task) -> bool {
    let node = tables.get::<Node>(&task.node_id);
    !is_stopped(task) && (task.node_id.is_empty() || node.is_some_and(|node| !is_down(node)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_is_shortened_if_the_clock_went_back() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let delay = Delay {
            start_at: at(1005),
            wait_for: Some(("old".to_owned(), at(1060))),
            failed: true,
            report_at: None,
        };
        for (now, start_at, until) in [(1000, 1005, 1060), (1003, 1005, 1060), (10, 15, 70)] {
            // Without a restart policy, a task waits for five seconds.
            let cut = delay.shortened(at(now), &Tables::default(), &Task::default());
            assert_eq!(cut.start_at, at(start_at), "at {now}");
            assert_eq!(cut.wait_for, Some(("old".to_owned(), at(until))), "at {now}");
            assert!(cut.failed);
        }
    }
}
