//! Applies `swarm.stop-delay`: lets a task run on after the managers have told it to stop.
//!
//! By then the task has left names, virtual IPs and the list of tasks that should run, since these follow its desired
//! state. The task's recorded status says when the delay began, so a restarted daemon only waits for the rest.

use std::time::{Duration, SystemTime};

use swarm_proto::timestamp::to_system_time;
use swarm_proto::v1::{Task, TaskState, TaskStatus};
use swarm_task_rules::labels::stop_delay::{self, STOP_DELAY};
use swarm_task_rules::lifecycle::Operation;

use super::Driver;
use crate::controller::{Controller, Progress};

/// The message of a status whose timestamp is the beginning of the delay.
const DELAYING: &str = "delaying the stop";

/// A task that is wanted again for this long forgets that its delay had begun. A new leader calls stopping tasks wanted
/// for up to two seconds, and that must not begin the delay anew.
const WANTED_AGAIN_MIN: Duration = Duration::from_secs(5);

impl Driver {
    /// Waits until the stop delay allows an operation. Returns `None` if the assignment changes in the meantime.
    pub(super) async fn delay_stop(&mut self, operation: Operation) -> Option<()> {
        match operation {
            Operation::Shutdown => self.await_delay().await,
            Operation::Wait if self.status.message == DELAYING => {
                self.or_update(tokio::time::sleep(WANTED_AGAIN_MIN)).await?;
                self.enter(TaskState::Running, "started", None).await;
                Some(())
            }
            _ => Some(()),
        }
    }

    async fn await_delay(&mut self) -> Option<()> {
        let task = self.updates.borrow().clone();
        let rest = remaining(SystemTime::now(), &task, &self.status);
        if rest.is_zero() {
            return Some(());
        }
        if self.status.message != DELAYING {
            let labels = task.service_annotations.unwrap_or_default().labels;
            let delay = labels.get(STOP_DELAY).map_or("", String::as_str);
            let reason = format!("stops after a delay of {delay} ({STOP_DELAY})");
            self.enter(
                TaskState::Running,
                DELAYING,
                Some((swarm_proto::ReasonKind::Other.into(), reason)),
            )
            .await;
        }
        let controller = self.controller.clone();
        self.or_update(tokio::time::timeout(rest, await_end(&*controller))).await.map(drop)
    }
}

/// How much longer a task with this status runs before it gets its stop signal.
fn remaining(now: SystemTime, task: &Task, status: &TaskStatus) -> Duration {
    // A task that never ran got no requests. If the managers regard a task as ended, its addresses are gone already.
    let is_given_up = task.has_ended();
    if status.state() != TaskState::Running || is_given_up {
        return Duration::ZERO;
    }
    let began_at = status.timestamp.as_ref().filter(|_| status.message == DELAYING);
    // If the clock was set back, no time has passed.
    let passed = began_at.and_then(|at| now.duration_since(to_system_time(at)).ok());
    stop_delay::of(task.service_annotations.as_ref()).saturating_sub(passed.unwrap_or_default())
}

/// Returns when the container has exited, or was stopped because it is unhealthy.
async fn await_end(controller: &dyn Controller) {
    // A change of readiness no longer matters, since the task is in no name or virtual IP.
    while let Ok(Progress::Partial) = controller.wait().await {}
}

#[cfg(test)]
mod tests {
    use swarm_proto::timestamp::from_system_time;
    use swarm_proto::v1::Annotations;

    use super::*;

    #[test]
    fn only_running_tasks_wait_and_only_for_the_rest() {
        use TaskState::{Rejected, Running, Starting};
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        for (case, label, state, known, message, now, expect) in [
            ("the delay begins", "20s", Running, Running, "started", 500, 20),
            ("the managers lag behind", "20s", Running, Starting, "started", 500, 20),
            ("the daemon has restarted", "20s", Running, Running, DELAYING, 115, 5),
            ("the daemon was away for long", "20s", Running, Running, DELAYING, 500, 0),
            ("the clock was set back", "20s", Running, Running, DELAYING, 10, 20),
            ("the task never ran", "20s", Starting, Starting, "starting", 100, 0),
            ("the managers gave it up", "20s", Running, Rejected, "started", 100, 0),
            ("the label is invalid", "soon", Running, Running, "started", 100, 0),
        ] {
            let labels = [(STOP_DELAY.to_owned(), label.to_owned())].into();
            let task = Task {
                service_annotations: Some(Annotations { labels, ..Annotations::default() }),
                status: Some(TaskStatus { state: known.into(), ..TaskStatus::default() }),
                ..Task::default()
            };
            let status = TaskStatus {
                state: state.into(),
                message: message.to_owned(),
                timestamp: Some(from_system_time(at(100))),
                ..TaskStatus::default()
            };
            assert_eq!(remaining(at(now), &task, &status).as_secs(), expect, "{case}");
        }
    }
}
