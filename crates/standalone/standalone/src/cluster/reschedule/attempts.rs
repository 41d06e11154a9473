//! Schedules retries of failed steps, with exponential backoff.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::anew::RescheduleError;
use super::swarm_id;
use crate::cluster::Found;

/// The pause after the first failure, and the longest pause.
const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(16);

/// Failed attempts, by the container's Swarm ID.
#[derive(Debug, Default)]
pub(super) struct Attempts(BTreeMap<String, Failed>);

#[derive(Debug)]
struct Failed {
    due: Instant,
    pause: Duration,
}

impl Attempts {
    /// Drops containers that have no lost copies any more.
    pub(super) fn keep(&mut self, all: &[Found]) {
        if self.0.is_empty() {
            return;
        }
        let is_lost = |found: &&Found| found.engine.is_lost() || found.record.is_interrupted;
        let ids: BTreeSet<&str> = all.iter().filter(is_lost).map(swarm_id).collect();
        self.0.retain(|id, _| ids.contains(id.as_str()));
    }

    pub(super) fn is_due(&self, lost: &Found, now: Instant) -> bool {
        self.0.get(swarm_id(lost)).is_none_or(|failed| failed.due <= now)
    }

    /// Records the outcome of an attempt, and logs a failure.
    pub(super) fn note(
        &mut self,
        lost: &Found,
        outcome: &Result<(), RescheduleError>,
        now: Instant,
    ) {
        let id = swarm_id(lost);
        match outcome {
            Ok(()) => drop(self.0.remove(id)),
            Err(error) => {
                let pause = self.failed(id, now);
                tracing::error!("{error}; retrying in {} s", pause.as_secs());
            }
        }
    }

    fn failed(&mut self, id: &str, now: Instant) -> Duration {
        let before = self.0.get(id).map(|failed| failed.pause * 2);
        let pause = before.unwrap_or(PAUSE_FIRST).min(PAUSE_MAX);
        self.0.insert(id.to_owned(), Failed { due: now + pause, pause });
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_to_a_bound() {
        let mut attempts = Attempts::default();
        let pauses = (0..7).map(|_| attempts.failed("id", Instant::now()).as_secs());
        assert_eq!(pauses.collect::<Vec<_>>(), [1, 2, 4, 8, 16, 16, 16]);
        assert_eq!(attempts.failed("other", Instant::now()), PAUSE_FIRST);
    }
}
