//! Properties of single tasks that decide what they count for on a node.

use swarm_proto::v1::{Task, TaskState};

/// The observed state of a task.
pub(crate) fn observed(task: &Task) -> i32 {
    task.status.as_ref().map_or(TaskState::New as i32, |status| status.state)
}

/// Whether a task should run, now or soon; the desired state of job tasks is COMPLETE.
pub(crate) fn is_active(task: &Task) -> bool {
    task.desired_state <= TaskState::Complete as i32
}

/// Whether a task uses capacity on its node.
pub(crate) fn is_placed(task: &Task) -> bool {
    let state = observed(task);
    !task.node_id.is_empty()
        && state >= TaskState::Assigned as i32
        && state <= TaskState::Running as i32
}
