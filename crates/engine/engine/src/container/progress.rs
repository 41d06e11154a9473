//! The state of a container that waiters observe.

use super::health::HealthStatus;
use super::record::{Record, Status};

/// The state that waiters observe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) running: bool,
    /// The PID of the init process, which distinguishes one run from the next; 0 if there is none.
    pub(crate) pid: i32,
    /// `None` if there is no health check.
    pub(crate) health: Option<HealthStatus>,
    pub(crate) paused: bool,
    pub(crate) restarting: bool,
    /// How many users are restarting the container.
    pub(crate) restarts_in_progress: u32,
    pub(crate) removed: bool,
    /// How often the container has ended since the engine loaded it.
    pub(crate) exits: u64,
    pub(crate) exit_code: i32,
    pub(crate) error: String,
}

impl Progress {
    /// The progress of a container that was just created or loaded.
    pub(crate) fn of(record: &Record) -> Self {
        Self {
            running: record.is_running(),
            pid: record.state.pid,
            health: record.health_status(),
            restarting: record.state.status == Status::Restarting,
            paused: record.state.paused,
            restarts_in_progress: 0,
            removed: false,
            exits: 0,
            exit_code: record.state.exit_code,
            error: record.state.error.clone(),
        }
    }

    /// Whether the container has ended, and will only run again if a user starts it.
    pub(crate) fn has_ended(&self) -> bool {
        self.removed || (!self.running && !self.restarting)
    }

    /// Whether a user is restarting the container, so that it will run again.
    pub(crate) fn is_restarted(&self) -> bool {
        self.restarts_in_progress > 0
    }

    /// Applies a change of the record.
    pub(crate) fn apply(&mut self, record: &Record) {
        let running = record.is_running();
        if self.running && !running {
            self.exits += 1;
        }
        self.running = running;
        self.paused = record.state.paused;
        self.pid = record.state.pid;
        self.health = record.health_status();
        self.restarting = record.state.status == Status::Restarting;
        self.exit_code = record.state.exit_code;
        self.error.clone_from(&record.state.error);
    }
}
