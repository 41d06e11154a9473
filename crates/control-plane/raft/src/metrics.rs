//! A process-wide histogram of snapshot durations, with SwarmKit's name.

use std::sync::LazyLock;

use prometheus::Histogram;
use prometheus::core::Collector;

/// The time from capturing a snapshot to writing its file (SwarmKit's `raft.snapshot_latency`).
pub(crate) static SNAPSHOT: LazyLock<Histogram> = LazyLock::new(|| {
    let name = "swarm_raft_snapshot_latency_seconds";
    swarm_store::metrics::histogram(name, "Raft snapshot create latency.")
});

/// All collectors of this crate.
pub fn collectors() -> Vec<Box<dyn Collector>> {
    vec![Box::new(SNAPSHOT.clone())]
}
