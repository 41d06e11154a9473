//! Counts the requests of a route.

use std::time::Duration;

use crate::reports::{Outcomes, RouteTraffic};

/// The upper bounds of the histogram of latencies.
pub const LATENCY_BOUNDS_MS: [u64; 9] = [1, 3, 10, 30, 100, 300, 1000, 3000, 10_000];

impl RouteTraffic {
    /// Adds one request.
    pub fn count(&mut self, latency: Duration, is_error: bool) {
        let micros = latency.as_micros() as u64;
        self.requests += 1;
        self.errors += u64::from(is_error);
        self.latency_us += micros;
        self.latency_counts.resize(LATENCY_BOUNDS_MS.len(), 0);
        if let Some(index) = LATENCY_BOUNDS_MS.iter().position(|bound| micros <= bound * 1000) {
            self.latency_counts[index] += 1;
        }
    }

    /// Adds the requests of a node's report.
    pub fn add(&mut self, other: &Self) {
        self.requests = self.requests.saturating_add(other.requests);
        self.errors = self.errors.saturating_add(other.errors);
        self.unanswered = self.unanswered.saturating_add(other.unanswered);
        self.latency_us = self.latency_us.saturating_add(other.latency_us);
        self.latency_counts.resize(LATENCY_BOUNDS_MS.len(), 0);
        for (sum, count) in self.latency_counts.iter_mut().zip(&other.latency_counts) {
            *sum = sum.saturating_add(*count);
        }
    }

    /// The mean latency in milliseconds; zero without requests.
    pub fn mean_latency_ms(&self) -> f64 {
        self.latency_us as f64 / 1000.0 / self.requests.max(1) as f64
    }
}

impl Outcomes {
    /// The requests that got an error, a late answer or none.
    pub fn failures(&self) -> u32 {
        let Self { good: _, errors, broken, refused, timed_out, abandoned, slow, waiting } = *self;
        let all = [errors, broken, refused, timed_out, abandoned, slow, waiting];
        all.into_iter().fold(0, u32::saturating_add)
    }

    /// All requests.
    pub fn requests(&self) -> u32 {
        self.good.saturating_add(self.failures())
    }

    /// Whether at least half of the requests got no proper answer, not even a late one.
    pub fn are_mostly_unanswered(&self) -> bool {
        // Where some answers come late, those who still wait will probably get theirs.
        let late = if self.slow == 0 { 0 } else { self.slow.saturating_add(self.waiting) };
        self.failures().saturating_sub(late) >= self.requests().div_ceil(2)
    }

    /// Adds the requests of another task or proxy.
    pub fn add(&mut self, other: &Self) {
        self.good = self.good.saturating_add(other.good);
        self.errors = self.errors.saturating_add(other.errors);
        self.broken = self.broken.saturating_add(other.broken);
        self.refused = self.refused.saturating_add(other.refused);
        self.timed_out = self.timed_out.saturating_add(other.timed_out);
        self.abandoned = self.abandoned.saturating_add(other.abandoned);
        self.slow = self.slow.saturating_add(other.slow);
        self.waiting = self.waiting.saturating_add(other.waiting);
    }
}
