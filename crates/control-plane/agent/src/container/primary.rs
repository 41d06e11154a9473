//! Runs the check that says whether a task is its service's primary.

use std::sync::atomic::{AtomicBool, Ordering};

use swarm_engine::Engine;
use swarm_proto::v1::Task;
use swarm_task_rules::labels::primary;

use super::readiness::Monitor;

/// A task that has such a check.
pub(super) struct Candidate {
    monitor: Monitor,
    /// What the task's status says.
    was_primary: AtomicBool,
}

impl Candidate {
    /// `None` for a task without a check. A restarted daemon continues from the task's status.
    pub(super) fn new(task: &Task) -> Option<Self> {
        let is_primary = primary::is_primary(task);
        let monitor = Monitor::of(primary::of(task)?, (!is_primary).then(String::new));
        Some(Self { monitor, was_primary: AtomicBool::new(is_primary) })
    }

    pub(super) fn is_primary(&self) -> bool {
        self.monitor.problem().is_none()
    }

    /// The result for the task's next status.
    pub(super) fn report(&self) -> bool {
        let is_primary = self.is_primary();
        self.was_primary.store(is_primary, Ordering::Relaxed);
        is_primary
    }

    /// A container that starts again has to pass the check again.
    pub(super) fn forget(&self) {
        self.monitor.fail();
    }

    /// Probes until the task's status is outdated. A caller that is cancelled before it has reported that loses nothing.
    pub(super) async fn await_change(&self, engine: &Engine, container: &str) {
        if self.is_primary() == self.was_primary.load(Ordering::Relaxed) {
            self.monitor.next(engine, container, false).await;
        }
    }
}
