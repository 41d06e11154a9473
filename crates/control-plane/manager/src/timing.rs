//! The timing of the Raft group, and the report of what this manager has measured, for `docker info` and the metrics.

use std::time::Duration;

use swarm_dispatcher::Dispatcher;
use swarm_proto::timestamp::from_duration;
use swarm_proto::v1::{NodeTiming, Timing};

use crate::group::Group;

/// Raft's tick. SwarmKit uses a second, but here a lost leader of a local swarm must be replaced within one second.
pub const TICK: Duration = Duration::from_millis(50);
/// The minimum number of silent ticks after which a follower in a local swarm starts an election.
pub const ELECTION_TICKS: u8 = 8;
/// The maximum number. The range keeps followers from starting elections at the same time.
pub const ELECTION_TICKS_MAX: u8 = 14;
/// The ticks between the heartbeats of an idle leader. Any other sends one at every tick, which would take 20 GB a month.
pub const IDLE_HEARTBEAT_TICKS: u8 = 5;

/// The parts of a manager that measure delays.
#[derive(Clone)]
pub(crate) struct Measurements {
    pub(crate) group: Group,
    pub(crate) dispatcher: Dispatcher,
}

impl Measurements {
    /// The present delays and time limits.
    pub(crate) fn timing(&self) -> Timing {
        let election_timeout = self.group.patience().limit(TICK * ELECTION_TICKS.into());
        let farthest = self.dispatcher.distances().into_iter().max_by_key(|node| node.round_trip);
        Timing {
            election_timeout: Some(from_duration(election_timeout)),
            managers: self.group.timings(),
            farthest_node: farthest.map(|node| NodeTiming {
                node_id: node.node_id.to_string(),
                round_trip: Some(from_duration(node.round_trip)),
                timeout: Some(from_duration(node.silence_max)),
            }),
        }
    }
}
