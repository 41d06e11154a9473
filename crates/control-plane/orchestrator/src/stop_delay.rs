//! The managers' part of `swarm.stop-delay`; the task's node does the waiting.
//!
//! A change of the label replaces no task. Instead, a task gets its service's value in the write that tells it to stop.
//! So the update that adds the label already stops the old tasks with the delay.

use std::time::Duration;

use swarm_proto::v1::{Service, Task};
use swarm_task_rules::labels::stop_delay::{self, STOP_DELAY};

/// The delay of a task that was told to stop.
pub(crate) fn of_task(task: &Task) -> Duration {
    stop_delay::of(task.service_annotations.as_ref())
}

/// The delay that a service's tasks get when they are told to stop.
pub(crate) fn of_service(service: &Service) -> Duration {
    stop_delay::of(service.annotations())
}

/// Gives a task the delay that its service has now.
pub(crate) fn inherit(task: &mut Task, service: &Service) {
    if of_task(task) == of_service(service) {
        return;
    }
    let labels = &mut task.service_annotations.get_or_insert_default().labels;
    match service.annotations().and_then(|annotations| annotations.labels.get(STOP_DELAY)) {
        Some(value) => labels.insert(STOP_DELAY.to_owned(), value.clone()),
        None => labels.remove(STOP_DELAY),
    };
}
