//! The backoff of operations that failed. Each operation has its own, so one that keeps failing delays no other.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_base::Backoff;
use tokio::time::Instant;

/// The delay after the first failure. It doubles up to [`DELAY_MAX`].
const DELAY_FIRST: Duration = Duration::from_millis(250);
/// Short enough that users see the effect of a repair, and long enough for the rate limits of storage providers.
const DELAY_MAX: Duration = Duration::from_secs(30);

/// The delay and the next attempt of each operation that failed.
pub(crate) struct Retries<K>(BTreeMap<K, (Backoff, Instant)>);

impl<K: Ord> Retries<K> {
    pub(crate) fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// When the operation may be repeated; `None` if it has not failed.
    pub(crate) fn due(&self, operation: &K) -> Option<Instant> {
        self.0.get(operation).map(|(_, at)| *at)
    }

    pub(crate) fn is_due(&self, operation: &K, now: Instant) -> bool {
        self.due(operation).is_none_or(|at| at <= now)
    }

    pub(crate) fn failed(&mut self, operation: K, now: Instant) {
        let first = (Backoff::new(DELAY_FIRST, DELAY_MAX), now);
        let (backoff, due) = self.0.entry(operation).or_insert(first);
        *due = now + backoff.next_delay();
    }

    /// Forgets the operations that are no longer needed.
    pub(crate) fn retain(&mut self, mut is_needed: impl FnMut(&K) -> bool) {
        self.0.retain(|operation, _| is_needed(operation));
    }

    /// Waits for the first attempt that was not due at `now`; forever if there is none.
    pub(crate) fn wait(&self, now: Instant) -> impl Future<Output = ()> + use<K> {
        let next = self.0.values().map(|(_, at)| *at).filter(|at| *at > now).min();
        async move {
            match next {
                Some(at) => tokio::time::sleep_until(at).await,
                None => std::future::pending().await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_limit_for_each_operation() {
        let mut retries = Retries::new();
        let now = Instant::now();
        for millis in [250, 500, 1000, 2000, 4000, 8000, 16_000, 30_000, 30_000] {
            retries.failed("a", now);
            assert_eq!(retries.due(&"a"), Some(now + Duration::from_millis(millis)));
        }
        assert!(!retries.is_due(&"a", now) && retries.is_due(&"b", now));
        retries.retain(|_| false);
        assert!(retries.is_due(&"a", now));
    }
}
