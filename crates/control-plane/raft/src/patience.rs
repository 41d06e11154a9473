//! The rule by which time limits between managers follow the network and the disks. Pure.
//!
//! Every limit is chosen for a local network and a fast disk, and grows by that much again for each 100 ms of a round
//! trip and a flush. SwarmKit has fixed limits, which are long enough for any network.

use std::collections::VecDeque;
use std::time::Duration;

/// The number of measurements that count. A few outliers among them change nothing.
const SAMPLES_MAX: usize = 32;
/// The factor of a local swarm, in percent.
const LOCAL: u32 = 100;
/// The largest factor. It makes the election timeout as long as SwarmKit's.
const PERCENT_MAX: u32 = 2500;

/// The factor by which time limits are longer than in a local swarm.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Patience {
    percent: u32,
}

impl Default for Patience {
    fn default() -> Self {
        Self { percent: LOCAL }
    }
}

impl Patience {
    /// The patience with a member whose answers take this long.
    pub fn of(delay: Duration) -> Self {
        let milliseconds = u32::try_from(delay.as_millis()).unwrap_or(u32::MAX);
        Self { percent: LOCAL.saturating_add(milliseconds).min(PERCENT_MAX) }
    }

    /// The limit that replaces the limit `local`.
    pub fn limit(self, local: Duration) -> Duration {
        local * self.percent / LOCAL
    }

    /// The number of ticks that replaces the limit of `local` ticks.
    pub(crate) fn ticks(self, local: usize) -> u64 {
        local as u64 * u64::from(self.percent) / u64::from(LOCAL)
    }

    /// This patience multiplied by `factor`, up to the largest.
    pub(crate) fn times(self, factor: u32) -> Self {
        Self { percent: self.percent.saturating_mul(factor).min(PERCENT_MAX) }
    }
}

/// The latest measurements of a round trip or a flush.
#[derive(Debug, Clone, Default)]
pub struct Delays {
    samples: VecDeque<Duration>,
    median: Duration,
    usual: Duration,
}

impl Delays {
    /// Adds a measurement.
    pub fn note(&mut self, delay: Duration) {
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.samples.push_back(delay);
        let mut sorted = Vec::from(self.samples.clone());
        sorted.sort_unstable();
        let last = sorted.len() - 1;
        self.median = sorted[last / 2];
        self.usual = sorted[last * 9 / 10];
    }

    /// The median, or zero without a measurement.
    pub fn median(&self) -> Duration {
        self.median
    }

    /// The 90th percentile, or zero without a measurement. On a lossy link, it includes TCP's retransmissions.
    pub fn usual(&self) -> Duration {
        self.usual
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_grow_with_the_delay_up_to_those_of_swarmkit() {
        for (delay, expect) in
            [(0, 400), (80, 720), (300, 1600), (2400, 10_000), (u64::MAX, 10_000)]
        {
            let limit =
                Patience::of(Duration::from_millis(delay)).limit(Duration::from_millis(400));
            assert_eq!(limit, Duration::from_millis(expect), "{delay} ms");
        }
    }

    #[test]
    fn rare_outliers_are_ignored_and_a_lasting_change_is_followed() {
        let mut delays = Delays::default();
        let mut usual_after = |count, milliseconds| {
            (0..count).for_each(|_| delays.note(Duration::from_millis(milliseconds)));
            delays.usual().as_millis()
        };
        assert_eq!(usual_after(0, 0), 0);
        assert_eq!(usual_after(1, 80), 80);
        assert_eq!(usual_after(40, 1), 1);
        assert_eq!(usual_after(4, 1500), 1);
        assert_eq!(usual_after(1, 300), 300);
        assert_eq!(usual_after(32, 1), 1);
    }
}
