//! Measures the round trip to the leader from the answers to heartbeats, without I/O.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The number of unanswered heartbeats whose times are kept. Retries take more than ten seconds to exceed it.
const PENDING_MAX: usize = 32;
/// The shortest of this many measurements counts, so load and a single delay change nothing. A link that has become
/// slower shows after a few seconds.
const SAMPLES_MAX: usize = 5;
/// With fewer measurements, a single delay could still count.
const SAMPLES_MIN: usize = 3;

/// The latest round trips of heartbeats.
#[derive(Debug, Default)]
pub(crate) struct RoundTrips {
    /// The numbers and times of unanswered heartbeats. At a distance, several are under way at once.
    pending: VecDeque<(u64, Instant)>,
    samples: VecDeque<Duration>,
}

impl RoundTrips {
    pub(crate) fn record_heartbeat(&mut self, now: Instant, number: u64) {
        if self.pending.len() == PENDING_MAX {
            self.pending.pop_front();
        }
        self.pending.push_back((number, now));
    }

    pub(crate) fn record_answer(&mut self, now: Instant, number: u64) {
        if let Some((_, sent_at)) = self.pending.iter().find(|(sent, _)| *sent == number) {
            if self.samples.len() == SAMPLES_MAX {
                self.samples.pop_front();
            }
            self.samples.push_back(now.saturating_duration_since(*sent_at));
        }
        self.pending.retain(|(sent, _)| *sent > number);
    }

    /// The present round trip; `None` until enough heartbeats were answered.
    pub(crate) fn present(&self) -> Option<Duration> {
        self.samples.iter().min().copied().filter(|_| self.samples.len() >= SAMPLES_MIN)
    }
}
