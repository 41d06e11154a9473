//! Removes stray containers: an engine may have created one although the client was told that the creation failed, or
//! got a container on another engine. Strays are removed when they show up, unless somebody has started them.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::reschedule::swarm_id;
use super::{Cluster, Found};
use crate::engine::Run;

/// Once an engine answers again, it finishes earlier requests within this time.
const WATCHED: Duration = Duration::from_secs(180);
/// The maximum number of strays to remember.
const STRAYS_MAX: usize = 10_000;

/// Where strays may show up.
#[derive(Debug, Default)]
pub(super) struct Strays(Vec<Stray>);

#[derive(Debug)]
struct Stray {
    addr: String,
    swarm_id: String,
    /// When to stop looking for it; none until its engine answers.
    until: Option<Instant>,
}

impl Strays {
    /// Notes that engines at `addrs` may have created a stray. The container at `made_at`, if any, is the real one,
    /// even if it was considered a stray before.
    fn note(&mut self, addrs: Vec<String>, made_at: Option<&str>, swarm_id: &str) {
        let strays = &mut self.0;
        strays.retain(|stray| Some(&*stray.addr) != made_at || stray.swarm_id != swarm_id);
        let elsewhere = addrs.into_iter().filter(|addr| Some(&**addr) != made_at);
        let stray = |addr| Stray { addr, swarm_id: swarm_id.to_owned(), until: None };
        strays.extend(elsewhere.map(stray));
        let surplus = strays.len().saturating_sub(STRAYS_MAX);
        strays.drain(..surplus);
    }
}

impl Cluster {
    /// Notes that the container with this Swarm ID is at `made_at`, if anywhere, and that engines at `addrs` were asked
    /// to create it, too.
    pub(super) fn note_strays(&self, addrs: Vec<String>, made_at: Option<&str>, swarm_id: &str) {
        self.state.lock().strays.note(addrs, made_at, swarm_id);
    }

    /// Forgets all strays: another manager is the primary, and may place containers anywhere.
    pub(super) fn forget_strays(&self) {
        self.state.lock().strays.0.clear();
    }

    /// The strays that have shown up.
    pub(super) fn strays<'a>(&self, all: &'a [Found], now: Instant) -> Vec<&'a Found> {
        let mut state = self.state.lock();
        let super::ClusterState { engines, strays, .. } = &mut *state;
        strays.0.retain_mut(|stray| {
            let watched = engines.get(&stray.addr);
            if watched.is_some_and(|watched| watched.engine.is_healthy()) {
                stray.until.get_or_insert(now + WATCHED);
            }
            watched.is_some() && stray.until.is_none_or(|until| now < until)
        });
        if strays.0.is_empty() {
            return Vec::new();
        }
        let sought: BTreeSet<(&str, &str)> =
            strays.0.iter().map(|stray| (stray.addr.as_str(), stray.swarm_id.as_str())).collect();
        let is_stray = |found: &&Found| {
            found.engine.is_healthy()
                && found.record.run == Run::Created
                && sought.contains(&(found.engine.addr(), swarm_id(found)))
        };
        all.iter().filter(is_stray).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_made_at_an_engine_is_no_stray_there() {
        let mut strays = Strays::default();
        let addrs = |all: &[&str]| all.iter().map(ToString::to_string).collect::<Vec<_>>();
        let told = |strays: &Strays| {
            let told = strays.0.iter().map(|stray| format!("{} {}", stray.swarm_id, stray.addr));
            told.collect::<Vec<_>>().join(", ")
        };
        strays.note(addrs(&["a", "b"]), Some("c"), "x");
        strays.note(addrs(&["a", "b"]), Some("b"), "y");
        assert_eq!(told(&strays), "x a, x b, y a");
        // Its engine was lost, and the container was rescheduled to an engine that had a stray.
        strays.note(addrs(&[]), Some("a"), "x");
        assert_eq!(told(&strays), "x b, y a");
        // All attempts failed.
        strays.note(addrs(&["c"]), None, "z");
        assert_eq!(told(&strays), "x b, y a, z c");
    }
}
