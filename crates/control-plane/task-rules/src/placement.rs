//! On which nodes a task may run, and what it counts for there.

pub mod constraint;
pub mod selector;

use swarm_proto::v1::{Task, TaskState};

/// Whether a task should run, now or soon; the desired state of job tasks is COMPLETE.
pub fn is_active(task: &Task) -> bool {
    task.desired_state() <= TaskState::Complete
}

/// Whether a task uses capacity on its node.
pub fn is_placed(task: &Task) -> bool {
    let state = task.state();
    !task.node_id.is_empty() && state >= TaskState::Assigned && state <= TaskState::Running
}
