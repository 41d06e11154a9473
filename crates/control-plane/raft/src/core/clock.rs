//! Decides which ticks count towards the election timeout.
//!
//! The `raft` crate's timeouts are fixed numbers of ticks. So a patient member counts only some of its ticks, while a
//! leader sends no fewer heartbeats.

use std::time::Duration;

use crate::patience::Patience;

/// Stands for a tick. Only its ratio to a patient tick matters.
const TICK: Duration = Duration::from_millis(100);
/// So many elections in a row may fail by a split vote. Each further one doubles the timeout, since the likely cause is
/// then that the votes take longer than this member has measured, for example on another member's disk.
const SPLIT_VOTES_MAX: u32 = 2;

/// A member's election clock.
#[derive(Debug, Default)]
pub(super) struct ElectionClock {
    pub(super) patience: Patience,
    /// The time since the last tick that counted.
    elapsed: Duration,
    term: u64,
    /// The terms that have begun since the member last knew a leader.
    leaderless_terms: u32,
}

impl ElectionClock {
    /// Advances by one tick, and returns whether that tick counts.
    pub(super) fn advance(&mut self, term: u64, has_leader: bool) -> bool {
        if has_leader {
            self.leaderless_terms = 0;
        } else if term != self.term {
            self.leaderless_terms += 1;
        }
        self.term = term;
        let backoff = 2_u32.saturating_pow(self.leaderless_terms.saturating_sub(SPLIT_VOTES_MAX));
        self.elapsed += TICK;
        let Some(rest) = self.elapsed.checked_sub(self.patience.times(backoff).limit(TICK)) else {
            return false;
        };
        self.elapsed = rest;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counted(clock: &mut ElectionClock, term: u64, has_leader: bool) -> usize {
        (0..40).filter(|_| clock.advance(term, has_leader)).count()
    }

    #[test]
    fn a_patient_member_counts_fewer_ticks() {
        for (delay, expect) in [(0, 40), (25, 32), (300, 10)] {
            let patience = Patience::of(Duration::from_millis(delay));
            let mut clock = ElectionClock { patience, ..ElectionClock::default() };
            assert_eq!(counted(&mut clock, 1, true), expect, "{delay} ms");
        }
    }

    #[test]
    fn elections_that_keep_failing_get_more_time_until_one_succeeds() {
        let mut clock = ElectionClock::default();
        let counts: Vec<usize> = (1..=5).map(|term| counted(&mut clock, term, false)).collect();
        assert_eq!(counts, [40, 40, 20, 10, 5]);
        assert_eq!(counted(&mut clock, 5, true), 40);
    }
}
