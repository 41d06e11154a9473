//! One-offs: the jobs with which `swarm run` runs a command in the likeness of a service.
//!
//! The client attaches to the task's container and waits for it, as `docker run` does. The node starts the container
//! only then, and stops it when no client waits any more. The leader removes the job after its end. So a client that is
//! killed leaves nothing behind.

use std::time::Duration;

use swarm_proto::v1::Task;

use crate::labels::Labels;

/// Names the service whose image and registry login the job gets.
pub const SOURCE: &str = "swarm.one-off";
/// Has the [`Mode`].
pub const MODE: &str = "swarm.one-off.mode";

/// How long a task does without its client. It is enough for a change of leader, after which the client comes back.
pub const ABSENCE_MAX: Duration = Duration::from_secs(20);

/// What a one-off's life depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// It runs only while a client waits for it, and is removed after its end.
    Attached,
    /// It needs no client, and is removed after its end.
    Detached,
    /// It needs no client, and stays until a user removes it.
    Kept,
}

impl Mode {
    /// The mode of a service; `None` if it is no one-off, or the label's value is unknown.
    pub fn of(labels: &Labels) -> Option<Self> {
        labels.get(SOURCE)?;
        let Some(name) = labels.get(MODE) else { return Some(Self::Attached) };
        [Self::Attached, Self::Detached, Self::Kept].into_iter().find(|mode| mode.name() == name)
    }

    /// The value of the label.
    pub fn name(self) -> &'static str {
        match self {
            Self::Attached => "attached",
            Self::Detached => "detached",
            Self::Kept => "kept",
        }
    }
}

/// Whether a task runs only while a client waits for it.
pub fn is_attached(task: &Task) -> bool {
    let mode = task.service_annotations.as_ref().and_then(|it| Mode::of(&it.labels));
    task.job_iteration.is_some() && mode == Some(Mode::Attached)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mode_counts_only_beside_the_source() {
        for (pairs, expect) in [
            (&[(SOURCE, "web")][..], Some(Mode::Attached)),
            (&[(SOURCE, "web"), (MODE, "kept")], Some(Mode::Kept)),
            (&[(SOURCE, "web"), (MODE, "other")], None),
            (&[(MODE, "attached")], None),
        ] {
            let labels = pairs.iter().map(|&(name, value)| (name.into(), value.into())).collect();
            assert_eq!(Mode::of(&labels), expect, "{pairs:?}");
        }
    }
}
