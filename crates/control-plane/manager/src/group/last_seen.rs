//! Records when members were first and last seen in a certain state, by Raft ID.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

/// After a gap of this length, `since` starts again.
const GAP_MAX: Duration = Duration::from_secs(10);

/// A member that was seen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Sighting {
    pub(crate) node_id: String,
    /// The address of the member.
    pub(crate) addr: String,
    pub(crate) since: Instant,
    pub(crate) last: Instant,
}

/// The members seen in one state.
#[derive(Debug, Default)]
pub(crate) struct LastSeen {
    seen: Mutex<BTreeMap<u64, Sighting>>,
    changed: Notify,
}

impl LastSeen {
    pub(crate) fn note(&self, raft_id: u64, node_id: &str, addr: &str, now: Instant) {
        let mut seen = self.seen();
        let known = seen.get(&raft_id).filter(|known| now.duration_since(known.last) <= GAP_MAX);
        let since = known.map_or(now, |known| known.since);
        let node_id = node_id.to_owned();
        let addr = addr.to_owned();
        seen.insert(raft_id, Sighting { node_id, addr, since, last: now });
        self.changed.notify_one();
    }

    /// The member is no longer in this state.
    pub(crate) fn remove(&self, raft_id: u64) {
        self.seen().remove(&raft_id);
    }

    /// The members seen within this time.
    pub(crate) fn within(&self, time: Duration, now: Instant) -> BTreeMap<u64, Sighting> {
        let is_recent = |sighting: &Sighting| now.saturating_duration_since(sighting.last) <= time;
        let seen = self.seen();
        seen.iter().filter(|(_, seen)| is_recent(seen)).map(|(id, s)| (*id, s.clone())).collect()
    }

    /// The members seen recently.
    pub(crate) fn recent(&self, now: Instant) -> BTreeMap<u64, Sighting> {
        self.within(GAP_MAX, now)
    }

    /// Waits for the next sighting.
    pub(crate) async fn next(&self) {
        self.changed.notified().await;
    }

    // The map is consistent even after a panic.
    fn seen(&self) -> MutexGuard<'_, BTreeMap<u64, Sighting>> {
        self.seen.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_gap_restarts_the_period() {
        let sightings = LastSeen::default();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        for (seen_at, since) in [(0, 0), (9, 0), (19, 0), (30, 30)] {
            sightings.note(1, "n", "a", at(seen_at));
            let seen = &sightings.recent(at(seen_at))[&1];
            assert_eq!((seen.since, seen.last), (at(since), at(seen_at)));
        }
        assert!(sightings.recent(at(41)).is_empty());
        assert_eq!(sightings.within(Duration::from_secs(11), at(41)).len(), 1);
        sightings.remove(1);
        assert!(sightings.recent(at(30)).is_empty());
    }
}
