//! What the history of one slot says about it.

use std::time::Duration;

use swarm_client::objects::{Service, Task, TaskState, Time};

/// A task that has a node may take this long for its image and its first health check.
const START_MAX: Duration = Duration::from_mins(2);
/// Two exits within this time are a crash loop, even if a task runs at the moment.
const CRASH_WINDOW: Duration = Duration::from_mins(10);

/// Parts of the texts that our nodes and managers give to tasks.
const WAITS_FOR_DATA: [&str; 3] =
    ["waiting for node ", "waiting for its data", "swarm.volumes.give-up="];
pub(super) const EMPTY_VOLUME: &str = "starts on an empty volume";
const NOT_READY: &str = "not ready: ";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Trouble {
    WaitsForData,
    EmptyVolume,
    Crashes,
    /// The last task has failed, and the restart policy allows no other.
    GivenUp,
    Waits,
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
        return Some((if is_restarted { Trouble::Crashes } else { Trouble::GivenUp }, last));
    };
    let remark = &current.status.err;
    let trouble = if remark.contains(EMPTY_VOLUME) {
        Trouble::EmptyVolume
    } else if !current.runs() && WAITS_FOR_DATA.iter().any(|words| remark.contains(words)) {
        Trouble::WaitsForData
    } else if is_unplaceable(current) {
        Trouble::Waits
    } else if let Some(crashed) = crash(now, service, history) {
        return Some((Trouble::Crashes, crashed));
    } else if current.runs() {
        remark.contains(NOT_READY).then_some(Trouble::NotReady)?
    } else {
        // A restart delay after a success is a common way to run something periodically.
        let rests =
            history.get(1).is_some_and(|previous| previous.status.state == TaskState::Complete)
                && current.status.state >= TaskState::Ready;
        (!rests && now.since(current.created_at) > START_MAX).then_some(Trouble::Waits)?
    };
    Some((trouble, current))
}

fn is_unplaceable(task: &Task) -> bool {
    task.status.state <= TaskState::Pending
        && ["no suitable node", "no free address"]
            .iter()
            .any(|words| task.status.err.contains(words))
}

/// The last task that ended by itself, if the slot has not recovered from that.
fn crash<'a>(now: Time, service: &Service, history: &[&'a Task]) -> Option<&'a Task> {
    // An update may have cured what happened before it.
    let updated_at = service.update_status.started_at.max(service.update_status.completed_at);
    let mut exits = history.iter().copied().filter(|task| task.has_ended()).take_while(|task| {
        // A task that obeys its stop signal is `Shutdown`.
        (task.has_failed() || task.status.state == TaskState::Complete)
            && task.status.timestamp >= updated_at
    });
    let last = exits.next()?;
    let is_down = last.has_failed() && !history.iter().any(|task| task.runs());
    let is_loop =
        exits.next().is_some_and(|before| now.since(before.status.timestamp) < CRASH_WINDOW);
    (is_down || is_loop).then_some(last)
}
