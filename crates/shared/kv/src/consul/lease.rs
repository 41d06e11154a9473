//! Decides when the previous holder of a lock has certainly stopped relying on it. Pure.
//!
//! A session's TTL does not promise that the session lasts: Consul also ends it when its node leaves the catalog, which
//! happens to a dead server within seconds, or when an operator destroys it. The lock is then free while its holder may
//! still act. Consul's own remedy, `LockDelay`, also follows an expired TTL, so it would delay every failover, and it
//! is limited to a minute.
//!
//! So the holder rewrites a [`Lease`] at each renewal. Another candidate replaces the lease by compare-and-swap, and
//! only after it has seen the same version for the lease's whole length. No two clocks are compared.

use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

/// The content of the key beside a lock. The default is a lease that was given up.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Lease {
    /// The value that the holder keeps in the lock.
    pub(super) holder: String,
    /// For this long after it sent the write, the holder relies on the lock.
    pub(super) length_ms: u64,
    /// The version that this one replaces. It makes each text different, since Consul skips a write that changes
    /// nothing.
    pub(super) replaces: u64,
}

/// What a candidate has seen of a lease.
#[derive(Debug, Default)]
pub(super) struct Observer {
    /// The version that was seen last; 0 if the key did not exist.
    version: u64,
    /// When that version was first seen.
    since: Option<Instant>,
    /// The leases that may last from then on.
    leases: Vec<Lease>,
}

impl Observer {
    /// Takes in the result of a read. A key that does not exist has the version 0 and the default lease.
    pub(super) fn see(&mut self, now: Instant, version: u64, lease: Lease) {
        if version == self.version {
            return;
        }
        // If the version goes back, the key was deleted or the store has lost data. The earlier holder may not know
        // that, and may have renewed its lease until just now.
        if version > self.version {
            self.leases.clear();
        }
        self.leases.push(lease);
        self.version = version;
        self.since = Some(now);
    }

    /// Whether no candidate other than `own` can still rely on the lock.
    pub(super) fn is_free_for(&self, now: Instant, own: &str) -> bool {
        let Some(since) = self.since else { return true };
        let unchanged = now.saturating_duration_since(since);
        let mut others = self.leases.iter().filter(|lease| lease.holder != own);
        others.all(|lease| unchanged >= Duration::from_millis(lease.length_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the first second, from the last read on, at which `me` may take the lock. Each read is a second, a
    /// version and a holder, whose lease lasts 10 seconds.
    fn free_at(reads: &[(u64, u64, &str)]) -> u64 {
        let begin = Instant::now();
        let at = |second: u64| begin + Duration::from_secs(second);
        let mut observer = Observer::default();
        for (second, version, holder) in reads {
            let length_ms = if holder.is_empty() { 0 } else { 10_000 };
            let lease = Lease { holder: holder.to_string(), length_ms, replaces: 0 };
            observer.see(at(*second), *version, lease);
        }
        let last = reads.last().map_or(0, |(second, ..)| *second);
        (last..).find(|second| observer.is_free_for(at(*second), "me")).expect("a second")
    }

    #[test]
    fn a_lease_is_free_once_its_holder_cannot_rely_on_it() {
        for (what, reads, expect) in [
            ("never held", &[(0, 0, "")][..], 0),
            ("held by another", &[(0, 5, "other")], 10),
            ("read again", &[(0, 5, "other"), (8, 5, "other")], 10),
            ("renewed", &[(0, 5, "other"), (3, 6, "other")], 13),
            ("given up", &[(0, 5, "other"), (3, 6, "")], 3),
            ("held by this candidate", &[(0, 5, "me")], 0),
            ("taken from this candidate", &[(0, 5, "me"), (3, 6, "other")], 13),
            ("deleted", &[(0, 5, "other"), (30, 0, "")], 40),
            ("deleted while held by this candidate", &[(0, 5, "me"), (30, 0, "")], 30),
            ("restored from a snapshot", &[(0, 5, "other"), (3, 2, "me")], 13),
        ] {
            assert_eq!(free_at(reads), expect, "{what}");
        }
    }
}
