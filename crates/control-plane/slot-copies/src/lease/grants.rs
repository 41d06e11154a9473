//! What the leader and the witness remember of the leases that they have granted.

use std::collections::BTreeMap;
use std::time::Duration;

use super::WAIT;

/// The last grant for each slot. Times are on a clock that nobody can set.
#[derive(Debug, Clone)]
pub struct Grants {
    since: Duration,
    last: BTreeMap<String, Duration>,
}

impl Grants {
    /// An earlier daemon or leader may have granted any lease until `now`.
    pub fn new(now: Duration) -> Self {
        Self { since: now, last: BTreeMap::new() }
    }

    /// Notes a grant, before the holder can learn of it.
    pub fn note(&mut self, slot: &str, now: Duration) {
        self.last.insert(slot.to_owned(), now);
    }

    /// The time since the last grant that there may have been.
    pub fn age(&self, slot: &str, now: Duration) -> Duration {
        now.saturating_sub(*self.last.get(slot).unwrap_or(&self.since))
    }

    /// How long the holder may still be running on that grant.
    pub fn left(&self, slot: &str, now: Duration) -> Duration {
        WAIT.saturating_sub(self.age(slot, now))
    }
}
