//! What the history of one slot says about it.

use std::time::Duration;

use swarm_client::objects::{Service, Task, TaskState, Time};
use swarm_proto::ReasonKind;

use super::scene::reason;

/// A task that has a node may take this long for its image and its first health check.
const START_MAX: Duration = Duration::from_mins(2);
/// Two exits within this time are a crash loop, even if a task runs at the moment.
const CRASH_WINDOW: Duration = Duration::from_mins(10);

/// The loop is over once a task has run for this long, and so many times as long as the ones that exited.
const RECOVERY_MIN: Duration = Duration::from_secs(30);
const RECOVERY_FACTOR: u32 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Trouble {
    WaitsForData,
    Crashes,
    /// The last task has failed, and the restart policy allows no other.
    GivenUp,
    /// No node or address is free.
    Waits,
    /// The task has not started for a while, and nothing is known to be in its way.
    StartsSlowly,
    NotReady,
}

/// The trouble of a slot, and the task that shows it. `history` begins with the newest task.
pub(super) fn trouble<'a>(
    now: Time,
    service: &Service,
    history: &[&'a Task],
) -> Option<(Trouble, &'a Task)> {
    let Some(current) = history.iter().copied().find(|task| task.is_wanted()) else {
        let last = history.first().filter(|task| task.has_failed())?;
        // A task that is rejected during its restart delay is replaced only after that delay.
        let is_restarted = last.desired_state <= TaskState::Running;
        if is_restarted && is_interrupted(last) {
            return None;
        }
        return Some((if is_restarted { Trouble::Crashes } else { Trouble::GivenUp }, last));
    };
    let kind = reason(current).kind();
    let trouble = if !current.runs() && kind == ReasonKind::WaitingForData {
        Trouble::WaitsForData
    } else if is_unplaceable(kind) && current.status.state <= TaskState::Pending {
        Trouble::Waits
    } else if let Some(crashed) = crash(now, service, history) {
        return Some((Trouble::Crashes, crashed));
    } else if current.runs() {
        (kind == ReasonKind::NotReady).then_some(Trouble::NotReady)?
    } else {
        // A restart delay after a success is a common way to run something periodically.
        let rests =
            history.get(1).is_some_and(|previous| previous.status.state == TaskState::Complete)
                && current.status.state >= TaskState::Ready;
        (!rests && now.since(current.created_at) > START_MAX).then_some(Trouble::StartsSlowly)?
    };
    Some((trouble, current))
}

fn is_unplaceable(kind: ReasonKind) -> bool {
    use ReasonKind::{InsufficientResources, NoAddress, NoNode, NodesTaken};
    matches!(kind, NoNode | InsufficientResources | NodesTaken | NoAddress)
}

fn is_interrupted(task: &Task) -> bool {
    reason(task).kind() == ReasonKind::Interrupted
}

/// Whether the task's program was started.
pub(super) fn has_run(task: &Task) -> bool {
    use ReasonKind::{MissingBindSource, PortInUse, StartFailed};
    task.status.state >= TaskState::Starting
        && task.status.state != TaskState::Rejected
        && !matches!(reason(task).kind(), StartFailed | PortInUse | MissingBindSource)
}

/// The last task that ended by itself, if the slot has not recovered from that. The time of a task's last change stands
/// for its start or its end, since the times in its status are from its node's clock.
fn crash<'a>(now: Time, service: &Service, history: &[&'a Task]) -> Option<&'a Task> {
    // An update may have cured the tasks from before it.
    let status = &service.update_status;
    let is_relevant = |task: &Task| match status.completed_at.0 {
        Some(_) => task.updated_at >= status.completed_at,
        None => task.created_at >= status.started_at,
    };
    let ended = history.iter().copied().filter(|task| task.has_ended() && !is_interrupted(task));
    // A task that obeys its stop signal is `Shutdown`.
    let mut exits = ended.take_while(|task| {
        (task.has_failed() || task.status.state == TaskState::Complete) && is_relevant(task)
    });
    let last = exits.next()?;
    let running = history.iter().find(|task| task.runs());
    let is_down = last.has_failed()
        && running.is_none()
        && history.iter().find(|task| task.has_ended()).is_some_and(|task| !is_interrupted(task));
    let is_loop = exits.next().is_some_and(|before| {
        let life =
            last.updated_at.since(last.created_at).max(before.updated_at.since(before.created_at));
        let has_recovered = |task: &&Task| {
            !has_run(last) || now.since(task.updated_at) > RECOVERY_MIN.max(life * RECOVERY_FACTOR)
        };
        now.since(before.updated_at) < CRASH_WINDOW && !running.is_some_and(has_recovered)
    });
    (is_down || is_loop).then_some(last)
}
