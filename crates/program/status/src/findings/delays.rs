//! Links and disks that are slower than a swarm is made for.

use std::time::Duration;

use swarm_client::objects::{ManagerTiming, Node, NodeId, Timing};

use crate::finding::{Finding, Kind, lasting, quoted};

/// The longest round trip that a swarm is made for.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(300);
/// A measurement includes the time of both programs, so it may exceed that by this much.
const ROUND_TRIP_SLACK: Duration = Duration::from_millis(50);
/// At that distance, with 2 % loss, nine of ten answers arrive well within this time.
const SLOW_ROUND_TRIP_MAX: Duration = Duration::from_millis(1500);
/// A disk that often takes longer for a flush is more than cheap.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(1);

/// At most one finding for each link and each disk.
pub(super) fn excessive(timing: &Timing, nodes: &[Node]) -> Vec<Finding> {
    // The measurements of a node that is down are outdated, and another finding names that node.
    let live = |id: &NodeId| nodes.iter().find(|node| node.id == *id && !node.is_down());
    let has_others = nodes.iter().filter(|node| node.manager_status.is_some()).count() > 1;
    let mut findings = Vec::new();
    for manager in &timing.managers {
        let Some(node) = live(&manager.node_id) else { continue };
        findings.extend(slow_disk(node, manager, has_others));
        findings
            .extend(distant(node, manager.round_trip.duration()).or_else(|| lossy(node, manager)));
    }
    let farthest = &timing.farthest_node;
    if let Some(worker) = live(&farthest.node_id).filter(|node| node.manager_status.is_none()) {
        findings.extend(distant(worker, farthest.round_trip.duration()));
    }
    findings
}

fn slow_disk(node: &Node, manager: &ManagerTiming, has_others: bool) -> Option<Finding> {
    let name = node.name();
    let flush_time = manager.flush_time.duration();
    let finding = if manager.is_disk_stuck {
        Finding::new(Kind::SlowDisk, name, format!("the disk of manager {name} is stuck"))
            .critical()
            .because("a write to its Raft log has not ended for several seconds, so it can't store changes or vote")
    } else if flush_time > FLUSH_TIME_MAX {
        Finding::new(Kind::SlowDisk, name, format!("the disk of manager {name} is slow"))
            .because(format!("one in ten flushes takes {} or longer", lasting(flush_time)))
    } else {
        return None;
    };
    let finding = finding.remedy(format!("on {name}, to see the kernel's errors"), "journalctl -k");
    // To promote a node, the only manager would have to write to this disk.
    if !has_others {
        return Some(finding);
    }
    Some(finding.remedy(
        "to replace the manager",
        format!("docker node promote NODE && docker node demote {}", quoted(&node.id.0)),
    ))
}

fn distant(node: &Node, round_trip: Duration) -> Option<Finding> {
    (round_trip > ROUND_TRIP_MAX + ROUND_TRIP_SLACK).then(|| {
        let reason = format!(
            "a round trip takes {}, and a swarm is made for up to {}",
            lasting(round_trip),
            lasting(ROUND_TRIP_MAX)
        );
        slow_link(node, reason)
    })
}

fn lossy(node: &Node, manager: &ManagerTiming) -> Option<Finding> {
    let slow = manager.slow_round_trip.duration();
    (slow > SLOW_ROUND_TRIP_MAX).then(|| {
        let reason = format!(
            "one in ten answers takes {} or longer, so the link loses packets or is overloaded",
            lasting(slow)
        );
        slow_link(node, reason)
    })
}

fn slow_link(node: &Node, reason: String) -> Finding {
    let name = node.name();
    Finding::new(
        Kind::SlowLink,
        name,
        format!("the link between node {name} and the leader is slow"),
    )
    .because(reason)
    .remedy(
        "on the leader, to measure the link",
        format!("ping -c 100 {}", quoted(&node.status.addr)),
    )
}
