//! Decides how long commits are collected after a round, so that frames leave the leader time for its other work.
//!
//! Frames share the leader's threads with the control loops and with the nodes' calls. If a round began as soon as the
//! last one was sent, every step of those would wait behind a frame for each node.

use std::time::{Duration, Instant};

/// The shortest pause for each node that gets a frame. That limits the leader to 5,000 frames a second.
const PAUSE_PER_FRAME: Duration = Duration::from_micros(200);

/// The pause is so many times the mean wait of a frame, which is half of the time to send them all. So the leader sends
/// frames for a quarter of its time at most.
const PAUSE_PER_WAIT: u32 = 8;

/// The longest pause. It adds to the time that a task drains.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// How quickly the frames of one round are sent.
#[derive(Debug)]
pub(crate) struct Pace {
    began: Instant,
    sent: u32,
    /// The sum of the sent frames' waits.
    waited: Duration,
}

impl Pace {
    pub(crate) fn begin(now: Instant) -> Self {
        Self { began: now, sent: 0, waited: Duration::ZERO }
    }

    pub(crate) fn record_frame(&mut self, now: Instant) {
        self.sent = self.sent.saturating_add(1);
        self.waited = self.waited.saturating_add(now.saturating_duration_since(self.began));
    }

    /// When the next round may begin, if this one has woken so many followers. Further frames can postpone it.
    pub(crate) fn next_round(&self, followers: usize) -> Instant {
        let least = PAUSE_PER_FRAME.saturating_mul(u32::try_from(followers).unwrap_or(u32::MAX));
        let mean_wait = self.waited.checked_div(self.sent).unwrap_or_default();
        // A small swarm's frames wait only by chance, which is no reason for a long pause.
        let most = least.saturating_mul(PAUSE_PER_WAIT);
        self.began + mean_wait.saturating_mul(PAUSE_PER_WAIT).clamp(least, most).min(PAUSE_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pause in milliseconds, after frames with these waits.
    fn pause(followers: usize, waits: impl IntoIterator<Item = u64>) -> u128 {
        let began = Instant::now();
        let mut pace = Pace::begin(began);
        for wait in waits {
            pace.record_frame(began + Duration::from_millis(wait));
        }
        (pace.next_round(followers) - began).as_millis()
    }

    #[test]
    fn the_pause_grows_with_the_time_that_the_leader_needs() {
        assert_eq!(pause(0, []), 0);
        assert_eq!(pause(1000, [10; 1000]), 200);
        assert_eq!(pause(1000, [100; 1000]), 800);
        assert_eq!(pause(5000, [2000; 5000]), 5000);
    }

    #[test]
    fn a_slow_follower_does_not_delay_the_others() {
        assert_eq!(pause(1000, [10; 999]), 200);
        assert_eq!(pause(1000, [10; 999].into_iter().chain([3000])), 200);
        assert_eq!(pause(5, [0, 0, 0, 0, 3000]), 8);
    }
}
