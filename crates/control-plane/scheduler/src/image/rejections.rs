//! Remembers which nodes have rejected a task for lack of an image that is in no registry, and for how long.
//!
//! The memory outlasts the rejected task, which the reaper may delete at once. A new leader recalls the rejected tasks
//! that are still stored.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use swarm_proto::timestamp::to_system_time;
use swarm_proto::v1::Task;

use super::{container, found_image};
use crate::failures::VersionedService;
use crate::nodes::Nodes;

/// How long a node is left out. That is time enough to load the image there, and a node that never gets it rejects only
/// a few tasks in an hour.
pub(crate) const PAUSE: Duration = Duration::from_secs(3 * 60);

/// When nodes are tried again. Their `Failures` say for which services they are left out.
#[derive(Debug, Default)]
pub(crate) struct Rejections {
    /// (end of the pause, node)
    ends: BTreeSet<(SystemTime, String)>,
}

impl Rejections {
    /// Leaves the task's node out for its service, if the node has recently rejected the task for lack of its image.
    pub(crate) fn record(&mut self, now: SystemTime, nodes: &mut Nodes, task: &Task) {
        let is_local = container(task).is_some_and(|container| container.local_image.is_some());
        if !is_local || found_image(task) != Some(false) {
            return;
        }
        // The clock of an earlier leader may have been ahead of this one's.
        let applied_at = task.status.as_ref().and_then(|status| status.applied_at.as_ref());
        let until = applied_at.map_or(now, to_system_time).min(now) + PAUSE;
        let Some(failures) = nodes.failures_mut(&task.node_id).filter(|_| now < until) else {
            return;
        };
        failures.record_missing_image(VersionedService::of(task), until);
        self.ends.insert((until, task.node_id.clone()));
    }

    /// Ends the pauses that are over, and returns their nodes.
    pub(crate) fn expire(&mut self, now: SystemTime, nodes: &mut Nodes) -> Vec<String> {
        let mut expired = Vec::new();
        while self.wakeup().is_some_and(|until| until <= now)
            && let Some((_, node_id)) = self.ends.pop_first()
        {
            if let Some(failures) = nodes.failures_mut(&node_id) {
                failures.expire_missing_images(now);
                expired.push(node_id);
            }
        }
        expired
    }

    /// When the next pause ends.
    pub(crate) fn wakeup(&self) -> Option<SystemTime> {
        self.ends.first().map(|(until, _)| *until)
    }
}
