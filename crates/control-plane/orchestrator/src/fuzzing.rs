//! Fuzz targets for the labels of services and nodes, including schedules.

use std::time::{Duration, SystemTime};

use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::{Annotations, NodeSpec, ReplicatedJob, ReplicatedService, ServiceSpec};

use crate::options::{self, cron::Schedule};

/// Runs on arbitrary bytes and panics if an invariant does not hold.
pub type Target = fn(&[u8]);

/// The targets with their names.
pub const TARGETS: &[(&str, Target)] = &[("labels", labels), ("schedule", schedule)];

/// Each line of the input is a label.
fn labels(data: &[u8]) {
    let Some(annotations) = annotations(data) else { return };
    let node = NodeSpec { annotations: Some(annotations.clone()), ..Default::default() };
    let _ = options::check_node(&node, None);
    assert_eq!(options::check_node(&node, Some(&node)), Ok(()));
    let mode = Some(Mode::Replicated(ReplicatedService::default()));
    let service = ServiceSpec { annotations: Some(annotations), mode, ..Default::default() };
    let _ = options::check(&service, None);
    assert_eq!(options::check(&service, Some(&service)), Ok(()));
}

/// Uses the same input for a job and checks its ticks: there is none between the last tick and the next.
fn schedule(data: &[u8]) {
    let Some(annotations) = annotations(data) else { return };
    let job = ReplicatedJob { max_concurrent: 1, total_completions: 1 };
    let spec = ServiceSpec {
        annotations: Some(annotations),
        mode: Some(Mode::ReplicatedJob(job)),
        ..Default::default()
    };
    if options::check(&spec, None).is_err() {
        return;
    }
    let Some(schedule) = Schedule::of(Some(&spec)) else { return };
    // Half an hour before the European clocks go forward and back, and a day without a change.
    for seconds in [1_774_744_200, 1_792_888_200, 1_797_800_000] {
        let at = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let last = schedule.last_until(at);
        let next = schedule.next_after(at);
        assert!(last.is_none_or(|last| last <= at) && next.is_none_or(|next| next > at));
        if let Some(last) = last {
            assert_eq!(schedule.next_after(last), next, "after {last:?}");
        }
    }
}

fn annotations(data: &[u8]) -> Option<Annotations> {
    let lines = std::str::from_utf8(data).ok()?.lines();
    let label = |line: &str| {
        let (name, value) = line.split_once('=').unwrap_or((line, ""));
        (name.to_owned(), value.to_owned())
    };
    Some(Annotations { labels: lines.map(label).collect(), ..Default::default() })
}

#[cfg(test)]
#[path = "../../../../tests/fuzz/replay.rs"]
mod replay;
