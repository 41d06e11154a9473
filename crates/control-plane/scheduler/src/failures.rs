//! Records where the tasks of a service failed recently, so that a node on which they keep failing is chosen last.
//!
//! Failures are counted per specification version, so an update starts without any. Mirrors the recent failures of
//! SwarmKit's `manager/scheduler/nodeinfo.go`.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, SystemTime};
use swarm_proto::id::ServiceId;
use swarm_proto::v1::Task;

use crate::image::probes::Answer;

/// How long a failure is counted.
const FAILURE_WINDOW: Duration = Duration::from_secs(5 * 60);
/// With this many failures in the window, a node becomes a last resort for the service.
pub const FAILURES_MAX: usize = 5;
/// How many failures are stored per service and node. This is twice the threshold, so that two bad nodes can still be
/// compared, and a task that fails in a loop doesn't fill the memory.
const FAILURES_KEPT: usize = 2 * FAILURES_MAX;

/// Failures within this time of each other count as one. A node that loses power loses all its tasks at once, which
/// doesn't mean that they keep failing there. SwarmKit counts each of them.
pub const INCIDENT: Duration = Duration::from_secs(1);

/// A service at one version of its specification.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct VersionedService {
    pub(crate) service_id: ServiceId,
    pub(crate) spec_version: Option<u64>,
}

impl VersionedService {
    /// The version that a task was created from.
    pub(crate) fn of(task: &Task) -> Self {
        Self {
            service_id: task.service_id.clone().into(),
            spec_version: task.spec_version.as_ref().map(|version| version.index),
        }
    }
}

/// The failures on one node.
#[derive(Debug, Clone, Default)]
pub(crate) struct Failures {
    recent: BTreeMap<VersionedService, VecDeque<SystemTime>>,
    /// Whether the node has the images that it can't be sent.
    pub(crate) answers: BTreeMap<VersionedService, Answer>,
}

impl Failures {
    /// Records that a task of `service` failed at `now`, and drops expired failures.
    pub(crate) fn record(&mut self, now: SystemTime, service: VersionedService) {
        self.recent.retain(|_, times| {
            times.retain(|time| is_recent(now, *time));
            !times.is_empty()
        });
        let times = self.recent.entry(service).or_default();
        let is_same =
            |last: &SystemTime| now.duration_since(*last).is_ok_and(|since| since < INCIDENT);
        if times.back().is_some_and(is_same) {
            return;
        }
        if times.len() == FAILURES_KEPT {
            times.pop_front();
        }
        times.push_back(now);
    }

    /// The number of recent failures of `service` on the node; zero if it is below the threshold.
    pub(crate) fn weight(&self, now: SystemTime, service: &VersionedService) -> usize {
        let count = self
            .recent
            .get(service)
            .map_or(0, |times| times.iter().filter(|time| is_recent(now, **time)).count());
        if count >= FAILURES_MAX { count } else { 0 }
    }

    /// What the node has said about the image of `service`.
    pub(crate) fn answer(&self, service: &VersionedService) -> Option<Answer> {
        self.answers.get(service).copied()
    }
}

fn is_recent(now: SystemTime, time: SystemTime) -> bool {
    now.duration_since(time).is_ok_and(|age| age <= FAILURE_WINDOW) || time > now
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_many_recent_failures_count() {
        let start = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000);
        let service = VersionedService { service_id: "s".into(), spec_version: Some(1) };
        let updated = VersionedService { spec_version: Some(2), ..service.clone() };
        let mut failures = Failures::default();
        for second in 0..4 {
            failures.record(start + Duration::from_secs(second), service.clone());
        }
        assert_eq!(failures.weight(start, &service), 0);
        failures.record(start + Duration::from_secs(4), service.clone());
        for (after, expect) in [(4, 5), (300, 5), (301, 0), (1_000, 0)] {
            assert_eq!(
                failures.weight(start + Duration::from_secs(after), &service),
                expect,
                "after {after} s"
            );
        }
        assert_eq!(failures.weight(start, &updated), 0);
        // All tasks of a node that lost power.
        for _ in 0..100 {
            failures.record(start, updated.clone());
        }
        assert_eq!(failures.weight(start, &updated), 0);
    }
}
