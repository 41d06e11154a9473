//! Limits the rate of moves after failures: how long the next move waits, and how long a node on which a service's
//! tasks fail gets no moved tasks.
//!
//! ```text
//! failures   1      2      3      4   …
//! wait      10 s   20 s   40 s   80 s …, at most 5 minutes
//! ```
//!
//! The tasks store the failures: a task that stays because its move failed, and a task that replaces one which failed
//! after a move. Their replacements inherit the record, except in updates, and it is dropped when no failure has been
//! added for a while. The failures of a node are read from the service's dead tasks.
//!
//! The delay between moves soon exceeds the time for which a node gets no tasks. So the next move also avoids the nodes
//! where the last moves failed: it uses them only if no other node is suitable, starting with the one whose failure is
//! the oldest.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use swarm_proto::id::NodeId;
use swarm_proto::timestamp::{from_system_time, to_system_time};
use swarm_proto::v1::{MoveFailures, Service, Task, TaskState};
use swarm_scheduler::INCIDENT;
use swarm_store::Tables;

use crate::restart::avoided_nodes::avoided;
use crate::task::{created_at, ended_at, is_orphaned};

/// The delay before the next move after a failure, and the longest delay after repeated failures.
const BACK_OFF_MIN: Duration = Duration::from_secs(10);
const BACK_OFF_MAX: Duration = Duration::from_secs(5 * 60);
/// How long failures are remembered. This is longer than the longest delay, so that another failure after that delay
/// leads to the same delay again. It is also how long a moved task must have run so that its end no longer counts as a
/// failed move.
const FORGET_AFTER: Duration = Duration::from_secs(15 * 60);
/// How long a failed task counts against its node; the same as in the scheduler.
const NODE_WINDOW: Duration = Duration::from_secs(5 * 60);

/// The number of failures and the time of the last one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Failures {
    count: u64,
    last_at: Option<SystemTime>,
}

impl Failures {
    pub(super) fn add(&mut self, failures: &MoveFailures) {
        self.count = self.count.saturating_add(failures.count);
        self.last_at = self.last_at.max(failures.last_at.as_ref().map(to_system_time));
    }

    fn add_one(&mut self, at: SystemTime) {
        self.count = self.count.saturating_add(1);
        self.last_at = self.last_at.max(Some(at));
    }

    /// The delay after this many failures.
    pub(super) fn back_off(&self) -> Duration {
        let Some(before) = self.count.checked_sub(1) else { return Duration::ZERO };
        let doublings = u32::try_from(before).unwrap_or(u32::MAX);
        let factor = 2_u32.checked_pow(doublings).unwrap_or(u32::MAX);
        BACK_OFF_MIN.saturating_mul(factor).min(BACK_OFF_MAX)
    }

    /// Until when no moves begin because of these failures.
    pub(super) fn back_off_until(&self, now: SystemTime) -> Option<SystemTime> {
        let length = self.back_off();
        let last_at = self.last_at.filter(|at| is_within(*at, now, length))?;
        Some(last_at + length)
    }

    /// Until when these failures count; `None` if they have expired.
    pub(super) fn remembered_until(&self, now: SystemTime) -> Option<SystemTime> {
        let last_at = self.last_at.filter(|at| is_within(*at, now, FORGET_AFTER))?;
        Some(last_at + FORGET_AFTER)
    }

    /// Whether there are recorded failures, and all of them have expired.
    pub(super) fn is_past(&self, now: SystemTime) -> bool {
        self.count > 0 && self.remembered_until(now).is_none()
    }
}

/// Adds one failure to the record, and its node if the task had one.
pub(super) fn add_failure(
    failures: Option<Box<MoveFailures>>,
    now: SystemTime,
    node_id: &str,
) -> Box<MoveFailures> {
    let mut failures = failures.unwrap_or_default();
    failures.count = failures.count.saturating_add(1);
    failures.last_at = Some(from_system_time(now));
    failures.node_ids = avoided(failures.node_ids.iter().map(String::as_str).chain([node_id]));
    failures
}

/// The nodes where any of these moves failed, the oldest failure first.
pub(super) fn failed_nodes(mut failures: Vec<&MoveFailures>) -> Vec<String> {
    failures.sort_by_key(|failures| failures.last_at.as_ref().map(to_system_time));
    avoided(failures.into_iter().flat_map(|failures| &failures.node_ids).map(String::as_str))
}

/// The failure record for the replacement of a task. If a moved task ended soon after its move, this adds a failed
/// move.
pub(crate) fn inherited(now: SystemTime, task: &Task) -> Option<Box<MoveFailures>> {
    let failures = task.move_failures.clone();
    let is_failed = task.moved.is_some() && task.has_ended() && !is_orphaned(task);
    let ran = || now.duration_since(created_at(task)).unwrap_or_default();
    if is_failed && ran() < FORGET_AFTER {
        Some(add_failure(failures, now, &task.node_id))
    } else {
        failures
    }
}

/// The nodes on which tasks with the service's current specification failed recently, and until when no tasks are moved
/// to each.
pub(super) fn blocked_nodes(
    tables: &Tables,
    service: &Service,
    now: SystemTime,
) -> BTreeMap<NodeId, SystemTime> {
    let mut ends: BTreeSet<(&str, SystemTime)> = BTreeSet::new();
    let failed = [TaskState::Failed, TaskState::Rejected];
    let tasks = tables.tasks_by_service(&service.id).filter(|task| {
        failed.contains(&task.state())
            && !task.node_id.is_empty()
            && task.spec_version == service.spec_version
    });
    for task in tasks {
        if let Some(at) = ended_at(task).filter(|at| is_within(*at, now, NODE_WINDOW)) {
            ends.insert((&task.node_id, at));
        }
    }
    let mut nodes: BTreeMap<&str, Failures> = BTreeMap::new();
    for (node, at) in ends {
        let failures = nodes.entry(node).or_default();
        // A node that lost power lost all its tasks at once: count this as one failure.
        if failures.last_at.is_none_or(|last| last + INCIDENT <= at) {
            failures.add_one(at);
        }
    }
    let until = |(node, failures): (&str, Failures)| {
        failures.back_off_until(now).map(|until| (node.into(), until))
    };
    nodes.into_iter().filter_map(until).collect()
}

/// Whether less than `length` has passed since `at`. An instant further in the future than `length` comes from a leader
/// whose clock was ahead. It is ignored, because it would block everything until this clock catches up.
pub(super) fn is_within(at: SystemTime, now: SystemTime, length: Duration) -> bool {
    now < at + length && at <= now + length
}
