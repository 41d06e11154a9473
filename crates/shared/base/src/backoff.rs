//! The delay between the attempts of something that keeps failing.

use std::time::Duration;

/// A delay that doubles after each failure, up to a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    failures: u32,
}

impl Backoff {
    /// Begins with the delay `first`. No delay is longer than `max`.
    #[must_use]
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max, failures: 0 }
    }

    /// The first delay, doubled this many times. This is for callers that count the failures themselves.
    #[must_use]
    pub fn doubled(&self, times: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(times)).min(self.max)
    }

    /// The present delay.
    #[must_use]
    pub fn delay(&self) -> Duration {
        self.doubled(self.failures)
    }

    /// Doubles the delay.
    pub fn grow(&mut self) {
        self.failures = self.failures.saturating_add(1);
    }

    /// Returns the present delay, and doubles it for the next time.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.delay();
        self.grow();
        delay
    }

    /// Returns to the first delay.
    pub fn reset(&mut self) {
        self.failures = 0;
    }

    /// Whether nothing has failed since the beginning or the last reset.
    #[must_use]
    pub fn is_fresh(&self) -> bool {
        self.failures == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn the_delay_doubles_up_to_its_limit_until_it_is_reset() {
        let mut backoff = Backoff::new(SECOND, 5 * SECOND);
        let seconds = [(); 5].map(|()| backoff.next_delay().as_secs());
        assert_eq!(seconds, [1, 2, 4, 5, 5]);
        assert!(!backoff.is_fresh());
        backoff.reset();
        assert!(backoff.is_fresh());
        assert_eq!(backoff.delay(), SECOND);
    }

    #[test]
    fn no_delay_exceeds_the_limit() {
        assert_eq!(Backoff::new(SECOND, 5 * SECOND).doubled(u32::MAX), 5 * SECOND);
        assert_eq!(Backoff::new(5 * SECOND, SECOND).delay(), SECOND);
    }
}
