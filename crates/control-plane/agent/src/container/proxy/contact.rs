//! Whether the node still hears from a leader. Pure: the time is an argument.

use std::time::{Duration, Instant};

/// Longer than the gap between two sessions with a working leader.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// The time for a new daemon's first session, which may have to wait for an election.
const FIRST_SESSION_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy)]
pub(super) struct Contact {
    lost_at: Instant,
}

impl Contact {
    pub(super) fn at_start(now: Instant) -> Self {
        Self { lost_at: now + FIRST_SESSION_MAX }
    }

    pub(super) fn with_working_session(now: Instant) -> Self {
        Self { lost_at: now + SILENCE_MAX }
    }

    pub(super) fn is_lost(self, now: Instant) -> bool {
        now >= self.lost_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_daemon_has_longer_than_one_whose_session_has_failed() {
        let start = Instant::now();
        let new = Contact::at_start(start);
        let working = Contact::with_working_session(start);
        for (seconds, expect) in [(1, [false, false]), (2, [false, true]), (10, [true, true])] {
            let now = start + Duration::from_secs(seconds);
            assert_eq!([new, working].map(|it| it.is_lost(now)), expect, "{seconds} s");
        }
    }
}
