//! Engines that discovery no longer lists.
//!
//! A missing entry means that an agent ended or that the store lost data, not that the engine is lost: only its failure
//! to answer shows that. So the engine leaves the pool, but is monitored for as long as it has containers that must be
//! rescheduled if it is lost. If the store was down or lost its data, engines stay in the pool until their agents have
//! had time to register again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::reschedule::is_moved;
use super::{Cluster, ClusterState, Found};
use crate::discovery::Absence;
use crate::engine::{Engine, Watched};

/// An engine whose agent was only restarted, or has lost its session, is listed again within this time.
const GRACE: Duration = Duration::from_secs(5);
/// So is an engine that the store forgot: agents of docker/swarm 1.2.9 register every minute, and one registration may
/// fail.
const GRACE_OF_FORGOTTEN: Duration = Duration::from_secs(180);

/// Engines in the pool that are not listed, by address, and when they leave it.
#[derive(Debug, Default)]
pub(super) struct Unnamed(BTreeMap<String, Instant>);

impl Unnamed {
    /// Takes in the engines that discovery lists now, and starts the grace period of those missing from it.
    pub(super) fn note<'a>(
        &mut self,
        now: Instant,
        pool: impl Iterator<Item = &'a String>,
        named: &BTreeSet<String>,
        absence: Absence,
    ) {
        self.0.retain(|addr, _| !named.contains(addr));
        let grace = match absence {
            Absence::Removed => Duration::ZERO,
            Absence::Expired => GRACE,
            Absence::Forgotten => GRACE_OF_FORGOTTEN,
        };
        for addr in pool.filter(|addr| !named.contains(*addr)) {
            self.0.entry(addr.clone()).or_insert_with(|| {
                if absence == Absence::Forgotten {
                    let seconds = grace.as_secs();
                    tracing::warn!("Discovery no longer lists {addr}; keeping it for {seconds} s");
                }
                now + grace
            });
        }
    }

    /// Removes and returns the engines whose grace period is over.
    fn take(&mut self, now: Instant) -> Vec<String> {
        self.0.extract_if(.., |_, until| *until <= now).map(|(addr, _)| addr).collect()
    }
}

impl Cluster {
    /// Removes engines from the pool that have not been listed for a while.
    pub(super) fn let_go(&self, now: Instant) {
        let mut state = self.state.lock();
        if state.first_look.is_undiscovered() {
            return;
        }
        let ClusterState { engines, unnamed, departed, .. } = &mut *state;
        for addr in unnamed.take(now) {
            if let Some(watched) = engines.remove(&addr) {
                tracing::info!("Removed Engine {} at {addr}", watched.engine.name());
                watched.engine.set_member(false);
                departed.insert(addr, watched);
            }
        }
        departed.retain(|_, watched: &mut Watched| !moved(&watched.engine).is_empty());
    }

    /// Containers on engines that left the pool, which must be rescheduled if their engine is lost.
    pub(super) fn departed(&self) -> Vec<Found> {
        self.state.lock().departed.values().flat_map(|watched| moved(&watched.engine)).collect()
    }
}

fn moved(engine: &Arc<Engine>) -> Vec<Found> {
    let records = engine.picture().containers;
    let all = records.into_iter().map(|(_, record)| Found { engine: engine.clone(), record });
    all.filter(is_moved).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn engines_stay_as_long_as_their_absence_may_mean_nothing() {
        let begin = Instant::now();
        let mut pool = BTreeSet::new();
        let mut unnamed = Unnamed::default();
        let mut log = Vec::new();
        for (second, named, absence) in [
            (0, "a b c", Absence::Forgotten),
            // One agent ended for good, another was only restarted.
            (1, "a", Absence::Expired),
            (3, "a c", Absence::Expired),
            (5, "a c", Absence::Expired),
            (6, "a c", Absence::Expired),
            (20, "a b c", Absence::Expired),
            // The store lost all data. Agents come back one by one, except for one.
            (21, "", Absence::Forgotten),
            (30, "a", Absence::Expired),
            (80, "a b", Absence::Expired),
            (200, "a b", Absence::Expired),
            (201, "a b", Absence::Expired),
            // All agents ended. What happens to the store afterwards doesn't matter.
            (210, "", Absence::Expired),
            (212, "", Absence::Forgotten),
            (215, "", Absence::Forgotten),
            (220, "a b", Absence::Expired),
            (221, "b", Absence::Removed),
        ] {
            let now = begin + Duration::from_secs(second);
            let named: BTreeSet<String> = named.split_whitespace().map(str::to_owned).collect();
            unnamed.note(now, pool.iter(), &named, absence);
            pool.extend(named);
            for gone in unnamed.take(now) {
                pool.remove(&gone);
                log.push(format!("{second}: {gone}"));
            }
        }
        assert_eq!(log, ["6: b", "201: c", "215: a", "215: b", "221: a"]);
    }
}
