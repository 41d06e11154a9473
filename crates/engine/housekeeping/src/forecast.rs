//! Predicts when a disk will be full.
//!
//! Only steady growth counts, so that one large image is no trend: the use must have grown in each of six intervals, and
//! the slowest of them gives the rate. Intervals of several lengths are watched. Short ones notice a flood within a
//! minute, but predict only the near future. Long ones notice what grows once a day, and allow for a weekend.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// A disk that lasts longer needs no warning.
const HORIZON: Duration = Duration::from_hours(48);
const INTERVAL_SECONDS: [u64; 5] = [10, 60, 600, 3600, 86_400];
const INTERVALS: usize = 6;
/// From this length on, so many of the intervals may be quiet.
const LONG_INTERVAL: Duration = Duration::from_hours(1);
const QUIET_MAX: usize = 2;
/// A trend is trusted for this many of its intervals.
const REACH: u32 = 360;

/// The history of either the bytes or the inodes in use.
pub(crate) struct Forecast([Trend; INTERVAL_SECONDS.len()]);

struct Trend {
    interval: Duration,
    samples: VecDeque<(Instant, u64)>,
}

/// The inodes in use without those of fetched images. The store does not count an image's files, so the growth between
/// two measurements is left out if an image has come or gone in that time.
#[derive(Default)]
pub(crate) struct LastingUse {
    lasting: u64,
    used: u64,
    fetched_bytes: Option<u64>,
}

impl LastingUse {
    pub(crate) fn of(&mut self, used: u64, fetched_bytes: u64) -> u64 {
        if self.fetched_bytes.replace(fetched_bytes).is_none_or(|before| before == fetched_bytes) {
            self.lasting = (self.lasting + used).saturating_sub(self.used);
        }
        self.used = used;
        self.lasting
    }
}

impl Forecast {
    pub(crate) fn new() -> Self {
        Self(INTERVAL_SECONDS.map(|seconds| Trend {
            interval: Duration::from_secs(seconds),
            samples: VecDeque::new(),
        }))
    }

    /// Adds a measurement, and returns the time until nothing is free, if that is soon.
    pub(crate) fn observe(&mut self, now: Instant, used: u64, free: u64) -> Option<Duration> {
        self.0.iter_mut().for_each(|trend| trend.add(now, used));
        self.0.iter().filter_map(|trend| trend.time_left(used, free)).min()
    }
}

impl Trend {
    fn add(&mut self, now: Instant, used: u64) {
        if self.samples.back().is_none_or(|(at, _)| now >= *at + self.interval) {
            self.samples.push_back((now, used));
        }
        if self.samples.len() > INTERVALS + 1 {
            self.samples.pop_front();
        }
    }

    fn time_left(&self, used: u64, free: u64) -> Option<Duration> {
        // A trend ends as soon as somebody has undone its last interval.
        if self.samples.len() <= INTERVALS || used < self.samples[INTERVALS - 1].1 {
            return None;
        }
        let intervals = self.samples.iter().zip(self.samples.iter().skip(1));
        let rates = intervals.map(|((begin, before), (end, after))| {
            after.saturating_sub(*before) as f64 / (*end - *begin).as_secs_f64()
        });
        let mut rates: Vec<f64> = rates.collect();
        rates.sort_by(f64::total_cmp);
        let rate = rates[if self.interval >= LONG_INTERVAL { QUIET_MAX } else { 0 }];
        let left = Duration::try_from_secs_f64(free as f64 / rate).ok()?;
        (left <= HORIZON.min(self.interval * REACH)).then_some(left)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GB: u64 = 1_000_000_000;
    const DAY: u64 = 86_400;

    /// The second of the first warning for a disk of 100 GB, within three weeks.
    fn first_warning(used_at: impl Fn(u64) -> u64) -> Option<u64> {
        let start = Instant::now();
        let mut forecast = Forecast::new();
        (0..21 * DAY).step_by(10).find(|second| {
            let used = used_at(*second).min(100 * GB);
            forecast.observe(start + Duration::from_secs(*second), used, 100 * GB - used).is_some()
        })
    }

    #[test]
    fn the_inodes_of_fetched_images_are_no_growth() {
        let mut inodes = LastingUse::default();
        let measurements = [(100, 5), (113, 6), (120, 6), (133, 7), (120, 6), (118, 6)];
        let lasting = measurements.map(|(used, fetched_bytes)| inodes.of(used, fetched_bytes));
        assert_eq!(lasting, [100, 100, 107, 107, 107, 105]);
    }

    #[test]
    fn steady_growth_is_announced_two_days_ahead() {
        let warned = first_warning(|second| second * 10 * GB / DAY).expect("a warning");
        assert!(warned.abs_diff(8 * DAY) <= 10, "{warned}");
        let nightly = first_warning(|second| GB + second / DAY * 10 * GB);
        assert_eq!(nightly, Some(8 * DAY));
        let workdays = |days: u64| days / 7 * 5 + (days % 7).min(5);
        assert_eq!(first_warning(|second| GB + workdays(second / DAY) * 10 * GB), Some(10 * DAY));
    }

    #[test]
    fn a_flood_is_announced_within_a_minute() {
        assert_eq!(first_warning(|second| second * GB / 10), Some(60));
    }

    #[test]
    fn a_download_a_rotated_log_and_rest_are_no_trend() {
        assert_eq!(first_warning(|second| second.min(300) * GB / 100), None);
        assert_eq!(first_warning(|second| 80 * GB + second * 1_000_000 % 31_000_000), None);
        assert_eq!(first_warning(|_| 100 * GB), None);
    }
}
