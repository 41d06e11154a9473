//! Keeps the tasks of a node that is down, for services that ask for it (`swarm.hold`): for the given time they are
//! assumed to be running, as they are if only the network failed, and are not replaced.
//!
//! ```text
//!  node down ──► held ──(node returns)────────────────────► continue; nothing happened
//!                  └──(time over, drained or removed, label lowered)──► replaced, as without a hold
//! ```
//!
//! The node's status stores when it went down, so a new leader computes the same deadline. A task that had not begun to
//! start is replaced at once. Updates are not held back: they also replace held tasks. SwarmKit has no equivalent.

use std::time::SystemTime;

use swarm_proto::timestamp::to_system_time;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::{Node, Service, Task, TaskState};
use swarm_store::Tables;

use crate::options::loss::hold;

/// How long a task that lost its node is assumed to be running; `None` if it isn't.
pub(crate) fn until(
    now: SystemTime,
    tables: &Tables,
    service: &Service,
    task: &Task,
) -> Option<SystemTime> {
    let hold = hold(service.spec.as_ref());
    let may_run = TaskState::Starting..=TaskState::Running;
    if hold.is_zero() || !may_run.contains(&task.state()) {
        return None;
    }
    let node = tables.get::<Node>(&task.node_id)?;
    if !node.is_down() || node.availability() == Availability::Drain {
        return None;
    }
    // The clock of the leader at that time may have been ahead of this one's.
    let until = down_since(node).map_or(now, |since| since.min(now)) + hold;
    (until > now).then_some(until)
}

/// Whether an update of a service shortens its hold; tasks held for the longer time must then be checked again.
pub(crate) fn is_shorter(old: &Service, new: &Service) -> bool {
    hold(new.spec.as_ref()) < hold(old.spec.as_ref())
}

/// When a node went down. A stock manager doesn't store this, so the last write of the node is used: nodes that are
/// down are rarely written.
pub(crate) fn down_since(node: &Node) -> Option<SystemTime> {
    let recorded = node.status.as_ref().and_then(|status| status.down_since.as_ref());
    let written = node.meta.as_ref().and_then(|meta| meta.updated_at.as_ref());
    recorded.or(written).map(to_system_time)
}
