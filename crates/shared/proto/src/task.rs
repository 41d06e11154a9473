//! Reads a task. A missing message counts as one whose fields have their defaults.

use crate::v1::task_spec::Runtime;
use crate::v1::{
    ContainerSpec, HttpTarget, Placement, ResourceRequirements, Resources, RestartPolicy, Task,
    TaskState,
};

impl HttpTarget {
    /// All ports that are open to the proxy, beginning with the main one.
    pub fn ports(&self) -> impl Iterator<Item = u32> + '_ {
        std::iter::once(self.port).chain(self.more_ports.iter().copied())
    }
}

impl Task {
    /// How the HTTP proxy reaches the task, if its service is routed.
    pub fn http_target(&self) -> Option<&HttpTarget> {
        self.endpoint.as_ref()?.spec.as_ref()?.http.as_ref()
    }

    /// The state that the task has reached, as opposed to its desired state.
    pub fn state(&self) -> TaskState {
        let Some(status) = &self.status else { return TaskState::New };
        TaskState::try_from(status.state).unwrap_or_else(|_| last_state_before(status.state))
    }

    /// Whether the task was last reported as running.
    pub fn is_running(&self) -> bool {
        self.state() == TaskState::Running
    }

    /// Whether the task has ended, for whatever reason.
    pub fn has_ended(&self) -> bool {
        self.state() > TaskState::Running
    }

    /// Whether the task's node has taken it out of names and virtual IPs.
    pub fn is_withdrawn(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.is_withdrawn)
    }

    /// Why the task has failed or waits; empty if there is no such reason.
    pub fn error(&self) -> &str {
        self.status.as_ref().map_or("", |status| &status.err)
    }

    /// What kind of thing the task runs, with its settings.
    pub fn runtime(&self) -> Option<&Runtime> {
        self.spec.as_ref()?.runtime.as_ref()
    }

    /// The settings of the task's container; `None` for another runtime.
    pub fn container(&self) -> Option<&ContainerSpec> {
        match self.runtime()? {
            Runtime::Container(container) => Some(container),
            _ => None,
        }
    }

    /// The rules for the task's node.
    pub fn placement(&self) -> Option<&Placement> {
        self.spec.as_ref()?.placement.as_ref()
    }

    /// The task's limits and reservations.
    pub fn resources(&self) -> Option<&ResourceRequirements> {
        self.spec.as_ref()?.resources.as_ref()
    }

    /// The resources that the task needs on its node.
    pub fn reservations(&self) -> Option<&Resources> {
        self.resources()?.reservations.as_ref()
    }

    /// When the task is replaced after its end.
    pub fn restart_policy(&self) -> Option<&RestartPolicy> {
        self.spec.as_ref()?.restart.as_ref()
    }
}

/// SwarmKit leaves gaps between its states for later ones, and managers store whatever number a node reports. Reading an
/// unknown number as the default, NEW, would move the task backwards.
#[cold]
fn last_state_before(number: i32) -> TaskState {
    let mut lower = (0..=number.min(TaskState::Orphaned.into())).rev();
    lower.find_map(|number| TaskState::try_from(number).ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::TaskStatus;

    #[test]
    fn an_unknown_state_counts_as_the_last_known_one_before_it() {
        assert_eq!(Task::default().state(), TaskState::New);
        for (state, expected) in [
            (i32::MIN, TaskState::New),
            (400, TaskState::Ready),
            (512, TaskState::Running),
            (705, TaskState::Failed),
            (i32::MAX, TaskState::Orphaned),
        ] {
            let status = TaskStatus { state, ..TaskStatus::default() };
            assert_eq!(Task { status: Some(status), ..Task::default() }.state(), expected);
        }
    }
}
