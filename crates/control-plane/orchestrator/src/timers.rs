//! Tasks to check again, each at its own time.

use std::collections::BTreeSet;
use std::time::SystemTime;

/// The tasks, ordered by time. A task stays in the list even if its check is no longer needed; the check then does
/// nothing.
#[derive(Debug, Default)]
pub(crate) struct Timers(BTreeSet<(SystemTime, String)>);

impl Timers {
    pub(crate) fn add(&mut self, at: SystemTime, task_id: &str) {
        self.0.insert((at, task_id.to_owned()));
    }

    /// Removes and returns the tasks whose time has come.
    pub(crate) fn expire(&mut self, now: SystemTime) -> Vec<String> {
        let mut expired = Vec::new();
        while self.0.first().is_some_and(|(at, _)| *at <= now) {
            expired.extend(self.0.pop_first().map(|(_, id)| id));
        }
        expired
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    pub(crate) fn wakeup(&self) -> Option<SystemTime> {
        self.0.first().map(|(at, _)| *at)
    }
}
