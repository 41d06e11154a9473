//! The measurements, in the order in which they run: those that kill workers come last.

pub(crate) mod builds;
pub(crate) mod containers;
mod create;
mod dashboard;
pub(crate) mod distance;
mod dns;
pub(crate) mod executable;
pub(crate) mod failover;
mod floor;
mod followers;
mod health;
pub(crate) mod idle_traffic;
mod images;
pub(crate) mod leader;
mod load;
mod logs;
mod manager_join;
pub(crate) mod memory;
pub(crate) mod network;
mod nodes;
mod partition;
mod project;
pub(crate) mod scale;
pub(crate) mod sharing;
pub(crate) mod stack;
pub(crate) mod throughput;
mod volume_backup;
mod volume_move;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::side::{Layout, Side};
use crate::usage::Usage;

/// The unit of a measurement and its goal.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Goal {
    /// At most this many seconds.
    Seconds(f64),
    /// At most this many milliseconds.
    Milliseconds(f64),
    /// In milliseconds, without a goal.
    UnboundMilliseconds,
    /// A ratio of two of our own rates: at least this.
    Share(f64),
    /// Such a ratio, without a goal.
    UnboundShare,
    /// Per second, without a goal.
    UnboundRate,
    /// A multiple of another of our own figures: at most this.
    TimesAtMost(f64),
    /// At most this many megabytes.
    Megabytes(f64),
    /// In megabytes, without a goal.
    UnboundMegabytes,
    /// In milliseconds: at most this share of Docker's time.
    ShareOfDocker(f64),
    /// In milliseconds: at most this many more than Docker's time.
    MillisecondsAfterDocker(f64),
    /// Per second: at least this many times Docker's rate.
    TimesDocker(f64),
    /// At least this many per second.
    PerSecond(f64),
    /// At most this many per second.
    PerSecondMax(f64),
    /// At least this many.
    AtLeast(f64),
}

/// The samples of one measurement.
#[derive(Debug)]
pub(crate) struct Samples {
    pub(crate) figure: &'static str,
    pub(crate) goal: Goal,
    pub(crate) values: Vec<f64>,
    /// Additional information to print.
    pub(crate) note: Option<String>,
}

impl Samples {
    pub(crate) fn new(figure: &'static str, goal: Goal, values: Vec<f64>) -> Self {
        Self { figure, goal, values, note: None }
    }

    pub(crate) fn with_note(self, note: Option<String>) -> Self {
        Self { note, ..self }
    }

    /// Notes how busy the cores were.
    pub(crate) fn with_usage(self, usage: Usage) -> Self {
        self.with_note(Some(usage.to_string()))
    }
}

/// A measurement of one side.
type Measure = fn(&mut Side) -> Result<Vec<Samples>>;

/// Whether Docker is measured too.
pub(crate) enum Peer {
    Always,
    /// Only with `--only`, since Docker takes many minutes.
    OnRequest,
    /// Docker's managers have no stream of endpoints for the simulated nodes.
    Never,
}

/// Measurements that share a swarm's layout.
pub(crate) struct Suite {
    /// The machines of the swarm.
    pub(crate) layout: Layout,
    pub(crate) peer: Peer,
    /// The measurements by name.
    pub(crate) measures: &'static [(&'static str, Measure)],
}

/// Measurements that Docker can't run: it sends no images or volumes to other nodes, and its overlay networks need a
/// kernel with IPVS. Each gets a new swarm.
pub(crate) const OURS_ONLY: [(&str, Measure); 7] = [
    ("overlay-requests", network::requests::measure),
    ("overlay-spread", network::spread::measure),
    ("https-proxy", network::proxy::measure),
    ("full-node", network::full_node::measure),
    ("volume-backup", volume_backup::measure),
    ("volume-move", volume_move::measure),
    ("image-rebuild", sharing::rebuild),
];

/// The machines for [`OURS_ONLY`].
pub(crate) const THREE_HOSTS: Layout = Layout { managers: 1, workers: 2, spares: 0 };

/// The suites whose hosts are close together.
pub(crate) const SUITES: [Suite; 16] = [
    Suite {
        layout: Layout { managers: 1, workers: 0, spares: 0 },
        peer: Peer::Always,
        measures: &[
            ("container-run", containers::run),
            ("container-exec", containers::exec),
            ("container-dns", dns::measure),
            ("container-logs", logs::measure),
            ("container-list", containers::list),
            ("container-stats", containers::stats),
        ],
    },
    Suite {
        layout: Layout { managers: 1, workers: 0, spares: 0 },
        peer: Peer::Always,
        measures: &[("image-transfer", images::transfer), ("commit", images::commit)],
    },
    Suite {
        layout: Layout { managers: 1, workers: 1, spares: 0 },
        peer: Peer::Always,
        measures: &[("image-between-nodes", sharing::between_nodes)],
    },
    Suite {
        layout: Layout { managers: 1, workers: 0, spares: 0 },
        peer: Peer::Always,
        measures: &[("build-steps", builds::steps), ("build-context", builds::context)],
    },
    Suite {
        layout: Layout { managers: 1, workers: 2, spares: 0 },
        peer: Peer::Always,
        measures: &[
            ("idle-memory", memory::at_rest),
            ("create", create::measure),
            ("scale", scale::measure),
            ("shim", memory::shim),
            ("failover", failover::measure),
        ],
    },
    Suite { layout: THREE_HOSTS, peer: Peer::Always, measures: &[("stack", stack::measure)] },
    Suite {
        layout: Layout { managers: 1, workers: 0, spares: 0 },
        peer: Peer::Always,
        measures: &[("compose-project", project::measure)],
    },
    Suite {
        layout: Layout { managers: 3, workers: 0, spares: 0 },
        peer: Peer::Always,
        measures: &[
            ("managers-stopped-leader", leader::stopped),
            ("managers-killed-leader", leader::lost),
            ("managers-lost-machine", failover::machine_of_leader),
        ],
    },
    Suite {
        layout: Layout { managers: 3, workers: 0, spares: 0 },
        peer: Peer::OnRequest,
        measures: &[
            ("partition-leader", partition::leader),
            ("partition-mute-leader", partition::mute_leader),
            ("partition-deaf-leader", partition::deaf_leader),
            ("partition-follower", partition::follower),
        ],
    },
    Suite {
        layout: Layout { managers: 5, workers: 0, spares: 0 },
        peer: Peer::OnRequest,
        measures: &[
            ("five-managers-lose-two", leader::two_lost),
            ("partition-two-of-five", partition::two_of_five),
        ],
    },
    Suite {
        layout: Layout { managers: 3, workers: 0, spares: 1 },
        peer: Peer::OnRequest,
        measures: &[("manager-join", manager_join::measure)],
    },
    Suite {
        layout: Layout { managers: 3, workers: 0, spares: 0 },
        peer: Peer::Never,
        measures: &[("deploy-1000-nodes", nodes::deploy)],
    },
    Suite {
        layout: Layout { managers: 3, workers: 0, spares: 0 },
        peer: Peer::Never,
        measures: &[("heartbeats-5000-nodes", nodes::heartbeats)],
    },
    Suite {
        layout: Layout { managers: 1, workers: 0, spares: 0 },
        peer: Peer::Never,
        measures: &[("memory-1000-nodes", nodes::memory)],
    },
    Suite {
        layout: Layout { managers: 1, workers: 0, spares: 0 },
        peer: Peer::Never,
        measures: &[("dashboard", dashboard::measure)],
    },
    Suite {
        layout: Layout { managers: 3, workers: 0, spares: 0 },
        peer: Peer::Never,
        measures: &[("overlay-followers", followers::measure)],
    },
];
