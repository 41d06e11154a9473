//! The status text of a task that is ready on its node but not started yet: why it waits, and until when.
//!
//! Times are absolute, because `docker service ps` shows the text later than it was written.

use std::time::{Duration, SystemTime};

use swarm_proto::timestamp::from_system_time;
use swarm_proto::v1::{Task, TaskState};
use swarm_store::Tables;

use crate::restart::backoff::failures_before;
use crate::restart::delay::Delay;
use crate::slot::SlotKey;
use crate::task::status_time;

/// A task's status gets the reason once the task has been ready for this long; most updates don't take longer.
pub(crate) const REPORT_AFTER: Duration = Duration::from_millis(500);
/// The date is omitted if the time is at most this far away.
const CLOCK_MAX: Duration = Duration::from_secs(12 * 60 * 60);

/// The reason why a task is delayed; `None` if its state is clear enough.
pub(crate) fn reason(
    now: SystemTime,
    tables: &Tables,
    task: &Task,
    delay: &Delay,
) -> Option<String> {
    if task.state() != TaskState::Ready || delay.failed {
        return None;
    }
    if now >= delay.start_at {
        let is_waiting = delay.wait_for.is_some();
        return is_waiting.then(|| "starts when the task before it has stopped".to_owned());
    }
    let failures = match failures_before(task) {
        0 => String::new(),
        1 => " after 1 failure".to_owned(),
        count => format!(" after {count} failures in a row"),
    };
    let cause = cause(tables, task).map_or_default(|cause| format!(": {cause}"));
    Some(format!("restarts at {}{failures}{cause}", clock(now, delay.start_at)))
}

/// Why the previous task ended, if known.
fn cause(tables: &Tables, task: &Task) -> Option<String> {
    let tasks = SlotKey::find(tables, task).tasks(tables);
    let ended = tasks.iter().filter(|other| other.has_ended() && other.id != task.id);
    let err = &ended.max_by_key(|other| status_time(other))?.status.as_ref()?.err;
    (!err.is_empty()).then(|| err.clone())
}

/// A time in a status text.
pub(crate) fn clock(now: SystemTime, at: SystemTime) -> String {
    let mut time = from_system_time(at);
    time.nanos = 0;
    if at.duration_since(now).is_ok_and(|away| away > CLOCK_MAX) {
        return time.to_string();
    }
    let second = time.seconds.rem_euclid(24 * 60 * 60);
    format!("{:02}:{:02}:{:02} UTC", second / 3600, second / 60 % 60, second % 60)
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::update_config::UpdateOrder;
    use swarm_proto::v1::{RestartBackoff, TaskStatus};

    use super::*;

    #[test]
    fn a_delayed_task_reports_the_reason_and_the_time() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let ended = Task {
            id: "old".into(),
            service_id: "s".into(),
            slot: 1,
            status: Some(TaskStatus {
                state: TaskState::Failed.into(),
                err: "task: non-zero exit (1)".into(),
                ..TaskStatus::default()
            }),
            ..Task::default()
        };
        let mut tables = Tables::default();
        tables.create(ended).expect("new");
        let ready = TaskState::Ready;
        let before = Some("old".to_owned());
        for (state, failures, start_at, wait_for, failed, expect) in [
            (ready, 0, 7_205, &None, false, "restarts at 02:00:05 UTC: task: non-zero exit (1)"),
            (
                ready,
                1,
                7_205,
                &None,
                false,
                "restarts at 02:00:05 UTC after 1 failure: task: non-zero exit (1)",
            ),
            (
                ready,
                4,
                100_000,
                &None,
                false,
                "restarts at 1970-01-02T03:46:40Z after 4 failures in a row: task: non-zero exit (1)",
            ),
            (ready, 0, 7_200, &before, false, "starts when the task before it has stopped"),
            (ready, 0, 7_200, &None, false, ""),
            (ready, 0, 7_205, &None, true, ""),
            (TaskState::Preparing, 0, 7_205, &None, false, ""),
            (TaskState::Pending, 0, 7_205, &None, false, ""),
        ] {
            let backoff = RestartBackoff { failures, ..Default::default() };
            let task = Task {
                id: "new".into(),
                service_id: "s".into(),
                slot: 1,
                status: Some(TaskStatus { state: state as i32, ..TaskStatus::default() }),
                restart_backoff: (failures > 0).then(|| Box::new(backoff)),
                ..Task::default()
            };
            let delay = Delay {
                wait_for: wait_for.clone(),
                failed,
                ..Delay::new(at(start_at), UpdateOrder::StopFirst)
            };
            let message = reason(at(7_200), &tables, &task, &delay);
            assert_eq!(message.unwrap_or_default(), expect);
        }
    }
}
