//! Tasks or services to check again, each at its own time.

use std::collections::BTreeSet;
use std::time::SystemTime;

/// The IDs, ordered by time. An ID stays in the list even if its check is no longer needed; the check then does
/// nothing.
#[derive(Debug, Default)]
pub(crate) struct Timers<Id>(BTreeSet<(SystemTime, Id)>);

impl<Id: Ord> Timers<Id> {
    pub(crate) fn add(&mut self, at: SystemTime, id: Id) {
        self.0.insert((at, id));
    }

    /// Removes and returns the IDs whose time has come.
    pub(crate) fn expire(&mut self, now: SystemTime) -> Vec<Id> {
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
