//! `swarm.api=read`: gives a task a socket on which it can read the Docker API. [`super::backup`] reads the other value.

use swarm_proto::v1::{Task, TaskState};

pub use super::features::api::API;
use super::{Invalid, LabelProblem, Labels, value};

/// Where the task has the socket.
pub const SOCKET_PATH: &str = "/var/run/docker.sock";
const BACKUP: &str = "backup";

/// Whether a task asks for the socket.
pub fn has_socket(task: &Task) -> bool {
    task.service_annotations.as_ref().is_some_and(|it| read(&it.labels) == Ok(true))
}

/// Whether managers let the task's node read the API. It depends on the desired state too, since a node can withhold
/// the end of a task.
pub fn entitles_node(task: &Task) -> bool {
    task.desired_state() <= TaskState::Complete && !task.has_ended() && has_socket(task)
}

/// Parses the label, and returns whether it asks for the socket.
///
/// # Errors
/// The value is unknown.
pub fn read(labels: &Labels) -> Result<bool, Invalid> {
    let parse = |text: &str| match text {
        "read" => Ok(true),
        BACKUP => Ok(false),
        _ => Err(LabelProblem::NotRead),
    };
    value(labels, API, parse).map(Option::unwrap_or_default)
}

pub(super) fn wants_backup(labels: &Labels) -> bool {
    labels.get(API).is_some_and(|text| text == BACKUP)
}

/// Whether a mount with this target would take the socket's place.
pub fn is_socket_path(target: &str) -> bool {
    // In most images, `/var/run` is a link to `/run`.
    [SOCKET_PATH, "/run/docker.sock"].iter().any(|path| std::path::Path::new(target) == *path)
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{Annotations, TaskStatus};

    use super::*;
    use crate::labels::labels;

    #[test]
    fn only_a_wanted_task_with_the_label_entitles_its_node() {
        use TaskState::{Assigned, Complete, Failed, Ready, Remove, Running, Shutdown};
        for (text, desired, observed, expect) in [
            ("api=read", Running, Running, true),
            ("api=read", Ready, Assigned, true),
            ("api=read", Complete, Running, true),
            ("api=read", Complete, Complete, false),
            ("api=read", Running, Failed, false),
            ("api=read", Shutdown, Running, false),
            ("api=read", Remove, Running, false),
            ("api=write", Running, Running, false),
            ("", Running, Running, false),
        ] {
            let task = Task {
                service_annotations: Some(Annotations {
                    labels: labels(text),
                    ..Annotations::default()
                }),
                desired_state: desired.into(),
                status: Some(TaskStatus { state: observed.into(), ..TaskStatus::default() }),
                ..Task::default()
            };
            assert_eq!(entitles_node(&task), expect, "{text} {desired:?} {observed:?}");
        }
    }
}
