//! Decides which engines have been silent for too long. Pure.
//!
//! A claim that has ended proves little: the daemon may be restarting, or the store may have been away. So an observer
//! waits for a further period, during which its own watch must not break.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use swarm_proto::id::EngineId;

/// Since when each engine has had no claim.
#[derive(Debug, Default)]
pub(crate) struct Absences(BTreeMap<EngineId, Instant>);

impl Absences {
    /// The engines that have had no claim for `patience`. `alive` is none while the claims are unknown.
    pub(crate) fn overdue<'a>(
        &mut self,
        now: Instant,
        patience: Duration,
        engines: impl Iterator<Item = &'a EngineId>,
        alive: Option<&BTreeSet<EngineId>>,
    ) -> Vec<EngineId> {
        let absent = engines.filter(|id| alive.is_some_and(|alive| !alive.contains(*id)));
        self.0 = absent.map(|id| (id.clone(), self.0.get(id).copied().unwrap_or(now))).collect();
        let overdue = self.0.iter().filter(|(_, since)| now.duration_since(**since) >= patience);
        overdue.map(|(id, _)| id.clone()).collect()
    }
}
