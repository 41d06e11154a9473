//! Turns a snapshot into findings. Ages are measured by the daemon's clock, since the user's may differ.

mod certificates;
mod delays;
mod disks;
mod managers;
mod nodes;
mod slots;
mod subnets;
mod tasks;
mod updates;

use std::collections::BTreeMap;

use swarm_client::objects::{ServiceId, Task};

use crate::finding::Finding;
use crate::snapshot::Snapshot;

/// Everything that is wrong, the worst first.
pub(crate) fn findings(snapshot: &Snapshot) -> Vec<Finding> {
    let now = snapshot.info.system_time;
    let mut findings = certificates::expiring(snapshot);
    findings.extend(managers::warnings(&snapshot.info));
    if let Some(lists) = &snapshot.lists {
        if let Some(timing) = &snapshot.info.swarm.timing {
            findings.extend(delays::excessive(timing, &lists.nodes));
        }
        findings.extend(managers::quorum(&lists.nodes));
        findings.extend(certificates::not_renewed(&lists.nodes));
        findings.extend(nodes::troubled(&lists.nodes));
        findings.extend(disks::short_of_room(lists));
        findings.extend(subnets::nearly_full(lists));
        let mut by_service = BTreeMap::<&ServiceId, Vec<&Task>>::new();
        for task in &lists.tasks {
            by_service.entry(&task.service_id).or_default().push(task);
        }
        for service in &lists.services {
            let tasks = by_service.remove(&service.id).unwrap_or_default();
            findings.extend(updates::examine(now, service, &tasks));
            findings.extend(tasks::examine(now, service, &tasks));
        }
    } else {
        findings.push(managers::unavailable(&snapshot.info));
    }
    findings.sort_by_cached_key(|it| (it.severity, it.kind, it.subject.clone()));
    findings
}
