//! What changed since the last step of an update.

use std::collections::BTreeSet;

use swarm_proto::id::TaskId;

/// Which tasks an update has to check.
#[derive(Clone, Copy)]
pub(crate) enum Changed<'a> {
    /// All tasks may have changed.
    Everything,
    /// Only these tasks changed, by identifier; time may have passed too.
    Tasks(&'a BTreeSet<TaskId>),
}

impl Changed<'_> {
    /// Whether a task may have changed.
    pub(super) fn includes(self, task_id: &str) -> bool {
        match self {
            Self::Everything => true,
            Self::Tasks(tasks) => tasks.contains(task_id),
        }
    }
}
