//! Time limits that grow while they expire, so that a manager that is merely slow gets enough time in the end.

use std::time::Duration;

/// With this factor the limits cover a manager's TLS handshake and writes to its disk, if each takes seconds.
const FACTOR_MAX: u32 = 4;

/// The factor for the time limits of the next attempt.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Patience(u32);

impl Patience {
    pub(crate) fn new() -> Self {
        Self(1)
    }

    /// The limit for the next attempt.
    pub(crate) fn scale(self, limit: Duration) -> Duration {
        limit * self.0
    }

    /// Records the end of an attempt. Only a timeout keeps the limits long, since short ones find dead managers sooner.
    pub(crate) fn record(&mut self, has_timed_out: bool) {
        self.0 = if has_timed_out { (self.0 * 2).min(FACTOR_MAX) } else { 1 };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_grows_only_while_it_expires() {
        let mut patience = Patience::new();
        for (has_timed_out, seconds) in [(false, 5), (true, 10), (true, 20), (true, 20), (false, 5)]
        {
            patience.record(has_timed_out);
            assert_eq!(patience.scale(Duration::from_secs(5)), Duration::from_secs(seconds));
        }
    }
}
