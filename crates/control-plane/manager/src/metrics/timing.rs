//! The gauges for the delays that a manager measures, and for the time limits that follow from them.

use prometheus::core::Collector;
use prometheus::{Gauge, GaugeVec, Opts};
use swarm_proto::timestamp::to_duration;
use swarm_proto::v1::Timing;

/// The gauges.
#[derive(Debug, Clone)]
pub(super) struct TimingMetrics {
    election_timeout: Gauge,
    round_trip: GaugeVec,
    slow_round_trip: GaugeVec,
    flush_time: GaugeVec,
    disk_stuck: GaugeVec,
    node_round_trip: Gauge,
    node_timeout: Gauge,
}

impl TimingMetrics {
    pub(super) fn new() -> Result<Self, prometheus::Error> {
        let by_manager = |name, help| GaugeVec::new(Opts::new(name, help), &["node_id"]);
        Ok(Self {
            election_timeout: Gauge::new(
                "swarm_raft_election_timeout_seconds",
                "The shortest silence of a leader after which this manager starts an election",
            )?,
            round_trip: by_manager(
                "swarm_raft_round_trip_seconds",
                "The median round trip to a manager",
            )?,
            slow_round_trip: by_manager(
                "swarm_raft_slow_round_trip_seconds",
                "The 90th percentile of the round trips to a manager",
            )?,
            flush_time: by_manager(
                "swarm_raft_flush_seconds",
                "The 90th percentile of the times that a manager takes to flush its log",
            )?,
            disk_stuck: by_manager(
                "swarm_raft_disk_stuck",
                "Indicates if a manager's disk is stuck",
            )?,
            node_round_trip: Gauge::new(
                "swarm_dispatcher_farthest_round_trip_seconds",
                "The round trip between the leader and the farthest node",
            )?,
            node_timeout: Gauge::new(
                "swarm_dispatcher_farthest_timeout_seconds",
                "The silence after which the farthest node is down",
            )?,
        })
    }

    pub(super) fn collectors(&self) -> Vec<Box<dyn Collector>> {
        let single = [&self.election_timeout, &self.node_round_trip, &self.node_timeout];
        let single = single.map(|gauge| Box::new(gauge.clone()) as Box<dyn Collector>);
        let by_manager = self.by_manager().map(|gauges| Box::new(gauges.clone()) as _);
        single.into_iter().chain(by_manager).collect()
    }

    pub(super) fn set(&self, timing: &Timing) {
        let seconds = |time: Option<_>| to_duration(&time.unwrap_or_default()).as_secs_f64();
        self.election_timeout.set(seconds(timing.election_timeout));
        let farthest = timing.farthest_node.clone().unwrap_or_default();
        self.node_round_trip.set(seconds(farthest.round_trip));
        self.node_timeout.set(seconds(farthest.timeout));
        // A manager that has left must not keep its series.
        self.by_manager().into_iter().for_each(GaugeVec::reset);
        for manager in &timing.managers {
            let labels = [&manager.node_id];
            self.round_trip.with_label_values(&labels).set(seconds(manager.round_trip));
            self.slow_round_trip.with_label_values(&labels).set(seconds(manager.slow_round_trip));
            self.flush_time.with_label_values(&labels).set(seconds(manager.flush_time));
            self.disk_stuck
                .with_label_values(&labels)
                .set(f64::from(u8::from(manager.is_disk_stuck)));
        }
    }

    fn by_manager(&self) -> [&GaugeVec; 4] {
        [&self.round_trip, &self.slow_round_trip, &self.flush_time, &self.disk_stuck]
    }
}
