//! The probes that a node spares at rest, because other frames show the same. A fault is found no later.
//!
//! - Of two nodes that watch each other, the one with the lower number probes, and the other listens. A routine probe
//!   proves both directions, since it says that the last one was answered.
//! - If ordinary networks reach a node through WireGuard, their probes count for the encrypted networks too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use super::Carrier;
use crate::definition::Path;
use crate::suspensions::Target;

#[derive(Debug, Default)]
pub(super) struct StandIns {
    watched: BTreeSet<Target>,
    /// The tunnels through which routine probes arrive, with the time at which the next one is late.
    heard: BTreeMap<Target, Instant>,
    /// The encrypted tunnels that take the same way as a plain one that is watched.
    twins: BTreeSet<Target>,
}

impl StandIns {
    /// Notes which tunnels the node watches now.
    pub(super) fn watch(&mut self, carriers: &[Carrier<'_>], watched: &BTreeSet<Target>) {
        let plain = || carriers.iter().filter(|carrier| carrier.path == Path::Plain);
        let shared = watched.iter().filter(|(path, node)| {
            *path == Path::Plain && plain().all(|it| it.ways.to(*node) == Path::Encrypted)
        });
        self.twins = shared.map(|(_, node)| (Path::Encrypted, *node)).collect();
        self.heard.retain(|target, _| watched.contains(target));
        self.watched.clone_from(watched);
    }

    /// Relies on the other node's probes until this time, if the tunnel is watched.
    pub(super) fn listen(&mut self, target: Target, late_at: Instant) {
        if self.watched.contains(&target) {
            self.heard.insert(target, late_at);
        }
    }

    /// Makes the other node's probe late at once, if one is awaited.
    pub(super) fn doubt(&mut self, target: Target, now: Instant) {
        self.heard.entry(target).and_modify(|late_at| *late_at = now);
    }

    /// Whether the tunnel needs no probe in this round.
    pub(super) fn covers(&self, target: Target) -> bool {
        self.heard.contains_key(&target) || self.twins.contains(&target)
    }

    pub(super) fn wakeup(&self) -> Option<Instant> {
        self.heard.values().copied().min()
    }

    /// Stops listening to the tunnels whose probes are late, and returns them.
    pub(super) fn take_late(&mut self, now: Instant) -> Vec<Target> {
        self.heard.extract_if(.., |_, late_at| *late_at <= now).map(|(target, _)| target).collect()
    }

    /// The tunnel for which this one stands, if that is watched too.
    pub(super) fn twin_of(&self, (path, node): Target) -> Option<Target> {
        let twin = (Path::Encrypted, node);
        (path == Path::Plain && self.twins.contains(&twin) && self.watched.contains(&twin))
            .then_some(twin)
    }
}
