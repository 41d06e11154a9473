//! Keeps the tasks of a node that is down, for services that ask for it (`swarm.hold`): for the given time they are
//! assumed to be running, as they are if only the network failed, and are not replaced.
//!
//! ```text
//!  node down ──► held ──(node returns)────────────────────► continue; nothing happened
//!                  └──(time over, drained or removed, label lowered)──► replaced, as without a hold
//! ```
//!
//! Our nodes are down after 3 s, and Docker's after 16 s. So that a short pause costs no data that it would not cost under
//! Docker, a task with data on its node is held for Docker's time unless the label says otherwise.
//!
//! The node's status stores when it went down, so a new leader computes the same deadline. A task that had not begun to
//! start is replaced at once. Updates are not held back: they also replace held tasks. SwarmKit has no equivalent.

use std::time::{Duration, SystemTime};

use swarm_proto::Phrase;
use swarm_proto::timestamp::{to_duration, to_system_time};
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::{Node, Service, Task, TaskState};
use swarm_slot_copies::leader::has_node_data;
use swarm_store::Tables;
use swarm_task_rules::labels::DataJob;

use crate::options::loss::hold;
use crate::options::volume_policy;

/// SwarmKit's default period, the most that it adds to a period, and its longest wait for an election.
const HEARTBEAT_PERIOD: Duration = Duration::from_secs(5);
const HEARTBEAT_SPREAD: Duration = Duration::from_millis(500);
const ELECTION_MAX: Duration = Duration::from_secs(20);
/// A user may set any period.
const PERIOD_MAX: Duration = Duration::from_hours(8);

/// How long a task that lost its node is assumed to be running; `None` if it isn't.
pub(crate) fn until(
    now: SystemTime,
    tables: &Tables,
    service: &Service,
    task: &Task,
) -> Option<SystemTime> {
    let may_run = TaskState::Starting..=TaskState::Running;
    if !may_run.contains(&task.state()) {
        return None;
    }
    let node = tables.get::<Node>(&task.node_id)?;
    if !node.is_down() || node.availability() == Availability::Drain {
        return None;
    }
    let hold = hold(service.spec.as_ref())
        .or_else(|| would_lose_data(service, task).then(|| dockers_patience(tables, node)))?;
    // The clock of the leader at that time may have been ahead of this one's.
    let until = down_since(node).map_or(now, |since| since.min(now)) + hold;
    (until > now).then_some(until)
}

/// Whether an update of a service changes its hold; tasks held for a longer time must then be checked again.
pub(crate) fn has_changed(old: &Service, new: &Service) -> bool {
    hold(new.spec.as_ref()) != hold(old.spec.as_ref())
}

/// Whether the task's replacement could start on another node, without its data. A slot that is tied to its data waits
/// anyway, and a backup or a restore has no data of its own.
fn would_lose_data(service: &Service, task: &Task) -> bool {
    matches!(service.mode(), Some(Mode::Replicated(_) | Mode::ReplicatedJob(_)))
        && volume_policy(service).is_none()
        && DataJob::of_task(task).is_none()
        && (has_node_data(task) || has_image_volume(task))
}

/// Only the task's node knows its image.
fn has_image_volume(task: &Task) -> bool {
    let report = task.status.as_ref().and_then(|status| status.local_volumes.as_ref());
    report.is_some_and(|it| !it.stray_paths.is_empty())
}

/// The longest silence of this node after which SwarmKit might still keep its tasks.
fn dockers_patience(tables: &Tables, node: &Node) -> Duration {
    let period = tables
        .cluster()
        .and_then(|it| it.spec.as_ref()?.dispatcher.as_ref()?.heartbeat_period.as_ref())
        .map(to_duration)
        .filter(|period| !period.is_zero());
    let grace =
        period.unwrap_or(HEARTBEAT_PERIOD).saturating_add(HEARTBEAT_SPREAD).min(PERIOD_MAX) * 3;
    // A new leader gives nodes twice the time, and the silent node may have been its predecessor.
    match &node.status {
        Some(status) if Phrase::UnseenByLeader.is_in(&status.message) => {
            2 * grace + if node.may_lead() { ELECTION_MAX } else { Duration::ZERO }
        }
        _ => grace,
    }
}

/// When a node went down. A stock manager doesn't store this, so the last write of the node is used: nodes that are
/// down are rarely written.
pub(crate) fn down_since(node: &Node) -> Option<SystemTime> {
    let recorded = node.status.as_ref().and_then(|status| status.down_since.as_ref());
    let written = node.meta.as_ref().and_then(|meta| meta.updated_at.as_ref());
    recorded.or(written).map(to_system_time)
}
