//! Decides when to try again after a snapshot has not fitted into its pause, so that a service is not frozen in vain at
//! every interval.

use std::time::{Duration, Instant};

use swarm_base::Backoff;

/// The waits after the second and later failures in a row. A single one may come from a burst of writes.
const WAITS: Backoff = Backoff::new(Duration::from_mins(1), Duration::from_hours(6));

/// The failures in a row with one limit for the pause.
#[derive(Default)]
pub(super) struct Patience {
    pause_max: Duration,
    failures: u32,
    until: Option<Instant>,
}

impl Patience {
    /// Whether to try now. A user who has changed the limit gets an attempt at once.
    pub(super) fn allows(&mut self, pause_max: Duration, now: Instant) -> bool {
        if self.pause_max != pause_max {
            *self = Self { pause_max, ..Self::default() };
        }
        self.until.is_none_or(|until| now >= until)
    }

    pub(super) fn fail(&mut self, now: Instant) {
        self.failures += 1;
        self.until = self.failures.checked_sub(2).map(|times| now + WAITS.doubled(times));
    }

    pub(super) fn succeed(&mut self) {
        *self = Self { pause_max: self.pause_max, ..Self::default() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_is_frozen_in_vain_less_and_less_often() {
        let limit = Duration::from_secs(2);
        let start = Instant::now();
        let mut patience = Patience::default();
        let mut attempts = Vec::new();
        for seconds in (0..600).step_by(10) {
            let now = start + Duration::from_secs(seconds);
            if patience.allows(limit, now) {
                attempts.push(seconds);
                patience.fail(now);
            }
        }
        assert_eq!(attempts, [0, 10, 70, 190, 430]);
        assert!(patience.allows(limit * 2, start + Duration::from_secs(600)));
    }
}
