//! Growing restart delays for slots that fail repeatedly, for services that ask for them.
//!
//! ```text
//! failures in a row   1      2       3       4    …
//! delay               d     2·d     4·d     8·d   …, up to the longest; at least a second from the second failure on
//! ```
//!
//! The newest task of a slot stores the number of failures in a row, so it depends neither on the leader's memory nor
//! on how many dead tasks are kept. The count restarts at zero when the specification changes, whether an update or a
//! restart creates the task, and at one when a task fails after it ran for long enough.
//!
//! With such delays, a slot may not fail often enough within a few minutes for the scheduler to avoid its node. So the
//! slot also avoids the node of every fifth failure in a row.

use std::time::{Duration, SystemTime};

use swarm_base::Backoff;
use swarm_proto::timestamp::{from_system_time, to_duration, to_system_time};
use swarm_proto::v1::{RestartBackoff, Service, Task, TaskState};
use swarm_scheduler::FAILURES_MAX;

use crate::defaults::restart_delay;
use crate::dirty::is_outdated;
use crate::options::backoff::longest;
use crate::restart::avoided_nodes::avoided;
use crate::task::{created_at, ended_at};

/// How long a task must have run for its failure to count as the first again, unless its restart policy has a window.
const STABLE: Duration = Duration::from_secs(10 * 60);
/// The second delay is at least this long, because doubling a delay of zero has no effect.
const SECOND_MIN: Duration = Duration::from_secs(1);

/// How long the replacement of an ended task is delayed, and the number of failures in a row. `None` if the service
/// doesn't ask for growing delays, or if its specification has changed since.
pub(crate) fn after(service: &Service, task: &Task) -> Option<(Duration, u64)> {
    let longest = longest(service).filter(|_| !is_outdated(service, task))?;
    let failures = if was_stable(task) { 1 } else { failures_before(task).saturating_add(1) };
    Some((delay(restart_delay(task), longest, failures), failures))
}

/// The backoff to store in the replacement of `task`, which may start at `until`; `None` without failures.
pub(crate) fn next_backoff(
    task: &Task,
    failures: u64,
    until: SystemTime,
) -> Option<Box<RestartBackoff>> {
    let before = task.restart_backoff.as_ref().filter(|before| before.failures <= failures);
    let left = before.into_iter().flat_map(|before| &before.node_ids);
    let leaves = failures > failures_before(task) && failures.is_multiple_of(FAILURES_MAX as u64);
    let nodes = left.chain(leaves.then_some(&task.node_id)).map(String::as_str);
    let until = Some(from_system_time(until));
    let node_ids = avoided(nodes);
    (failures > 0).then(|| Box::new(RestartBackoff { failures, until, node_ids }))
}

/// The number of failures in a row before this task.
pub(crate) fn failures_before(task: &Task) -> u64 {
    task.restart_backoff.as_ref().map_or(0, |backoff| backoff.failures)
}

/// When a task with a backoff may start.
pub(crate) fn until(task: &Task) -> Option<SystemTime> {
    task.restart_backoff.as_ref()?.until.as_ref().map(to_system_time)
}

fn delay(first: Duration, longest: Duration, failures: u64) -> Duration {
    if failures <= 1 {
        return first.min(longest);
    }
    let doublings = u32::try_from(failures - 2).unwrap_or(u32::MAX);
    let second = first.saturating_mul(2).max(SECOND_MIN);
    Backoff::new(second, longest).doubled(doublings)
}

/// Whether a task ran long enough before it ended, counted from the earliest time at which it could have started.
fn was_stable(task: &Task) -> bool {
    let policy = task.restart_policy().and_then(|policy| policy.window.as_ref());
    let stable = policy.map(to_duration).filter(|window| !window.is_zero()).unwrap_or(STABLE);
    let began = created_at(task).max(until(task).unwrap_or(SystemTime::UNIX_EPOCH));
    task.state() != TaskState::Rejected
        && ended_at(task)
            .and_then(|ended| ended.duration_since(began).ok())
            .is_some_and(|ran| ran >= stable)
}

#[cfg(test)]
mod tests {
    use swarm_proto::timestamp::from_duration;
    use swarm_proto::v1::{Meta, RestartPolicy, TaskSpec, TaskStatus};

    use super::*;

    #[test]
    fn delays_double_up_to_the_longest() {
        let seconds = Duration::from_secs;
        for (first, longest, expect) in [
            (5, 300, [5, 10, 20, 40, 80, 160, 300, 300]),
            (0, 10, [0, 1, 2, 4, 8, 10, 10, 10]),
            (7, 7, [7; 8]),
        ] {
            let delays = (1..=8).map(|failures| delay(seconds(first), seconds(longest), failures));
            assert_eq!(delays.collect::<Vec<_>>(), expect.map(seconds));
        }
        assert_eq!(delay(seconds(5), seconds(300), u64::MAX), seconds(300));
        assert_eq!(delay(seconds(0), seconds(300), 0), seconds(0));
    }

    #[test]
    fn a_task_that_ran_long_enough_resets_the_count() {
        let at = |seconds| from_system_time(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds));
        for (until, ended, window, state, expect) in [
            (1040, 1041, 0, TaskState::Failed, false),
            (1040, 1639, 0, TaskState::Failed, false),
            (1040, 1640, 0, TaskState::Failed, true),
            (1040, 1640, 0, TaskState::Complete, true),
            (1040, 1640, 0, TaskState::Rejected, false),
            (1040, 1069, 30, TaskState::Failed, false),
            (1040, 1070, 30, TaskState::Failed, true),
            (0, 1030, 30, TaskState::Failed, true),
            (1040, 900, 30, TaskState::Failed, false),
        ] {
            let window = Some(from_duration(Duration::from_secs(window)));
            let restart = Some(RestartPolicy { window, ..RestartPolicy::default() });
            let task = Task {
                meta: Some(Meta { created_at: Some(at(1000)), ..Meta::default() }),
                spec: Some(TaskSpec { restart, ..TaskSpec::default() }.into()),
                status: Some(TaskStatus {
                    state: state as i32,
                    timestamp: Some(at(ended)),
                    ..TaskStatus::default()
                }),
                restart_backoff: Some(Box::new(RestartBackoff {
                    failures: 3,
                    until: Some(at(until)),
                    ..Default::default()
                })),
                ..Task::default()
            };
            assert_eq!(was_stable(&task), expect, "{until} {ended} {state:?}");
        }
    }
}
