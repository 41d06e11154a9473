//! A prepull keeps a task running until the node of its successor has the image, in stop-first updates and in drains.
//!
//! ```text
//!  old runs ─► new task, desired READY ─► its node has the image ─► old shut down ─► old has stopped ─► new starts
//!                  ├─► fits only when old has stopped: old's node fetches the image ─┘
//!                  └─► no longer wanted, or its update ends after a failure: new shut down, old stays
//! ```
//!
//! Unlike the tasks of a move, these two never run at the same time. All state is in the tables: the new task refers to
//! the old one until the old one is shut down. From then on it is a replacement like any other. [`verdict`] decides,
//! [`Prepulls`] knows when to decide again, and [`next_image`] lets nodes fetch an image for a task that they don't have
//! yet. SwarmKit stops the old task first.

pub(crate) mod next_image;
mod note;
mod verdict;
mod watch;

use std::sync::Arc;
use std::time::Duration;

use swarm_proto::v1::update_config::UpdateOrder;
use swarm_proto::v1::{Node, Service, Task, TaskState};
use swarm_scheduler::successor::{link, link_to};
use swarm_store::Tables;

use crate::enforcer::is_evicted;
use crate::plan::Plan;
use crate::restart::Restarts;
use crate::restart::policy::should_restart;
use crate::slot::SlotKey;
use crate::task::{is_draining, is_runnable};

pub(crate) use watch::Prepulls;

/// A running task, and the task that waits to replace it.
#[derive(Debug, Clone)]
pub(crate) struct Prepull {
    pub(crate) old: Arc<Task>,
    pub(crate) new: Arc<Task>,
}

impl Prepull {
    /// The prepull in which this task is the new one.
    pub(crate) fn to(tables: &Tables, new: &Arc<Task>) -> Option<Self> {
        let old = tables.get::<Task>(&link(new)?.task_id)?;
        Some(Self { old: old.clone(), new: new.clone() })
    }

    /// The prepull among the tasks of a slot.
    pub(crate) fn among(tables: &Tables, tasks: &[Arc<Task>]) -> Option<Self> {
        tasks.iter().find_map(|task| Self::to(tables, task))
    }
}

/// Whether a task is worth keeping until its successor has the image. Tasks on stock engines are not kept: such
/// nodes can't fetch ahead.
pub(crate) fn may_keep(tables: &Tables, task: &Task) -> bool {
    let is_withdrawn = task.is_withdrawn();
    let node = tables.get::<Node>(&task.node_id);
    is_runnable(task)
        && task.is_running()
        && !is_withdrawn
        && !is_evicted(task)
        && node.is_some_and(|node| !node.is_down() && node.is_ours())
}

/// Lets a task with desired state READY wait as the successor of `old`.
pub(crate) fn begin(plan: &mut Plan, restarts: &mut Restarts, old: &Task, new_id: &str) {
    // A pending delayed start must not run the successor before the prepull releases it.
    restarts.forget(new_id);
    plan.update_task(new_id, |new| new.moved = Some(Box::new(link_to(old))));
}

/// Creates the successor of a task whose node is drained. Returns false if the task must be replaced at once.
pub(crate) fn begin_drain(
    plan: &mut Plan,
    restarts: &mut Restarts,
    service: &Service,
    old: &Task,
) -> bool {
    let is_drained = plan.tables.get::<Node>(&old.node_id).is_some_and(|node| is_draining(node));
    if !is_drained || !may_keep(&plan.tables, old) || !should_restart(&plan.tables, service, old) {
        return false;
    }
    let slot = SlotKey::of(service, old).tasks(&plan.tables);
    if slot.iter().any(|other| other.id != old.id && is_runnable(other)) {
        return false;
    }
    let new = restarts.successor(plan, service, old);
    let id = new.id.clone();
    plan.create_task(new);
    begin(plan, restarts, old, &id);
    true
}

/// Ends the wait of a successor: its predecessor is shut down, and it starts when that has stopped.
pub(crate) fn release(plan: &mut Plan, restarts: &mut Restarts, new: &Task) {
    let Some(old_id) = link(new).map(|link| link.task_id.clone()) else { return };
    plan.update_task(&new.id, |new| new.moved = None);
    plan.desire(&old_id, TaskState::Shutdown);
    note::remove(plan, &old_id);
    restarts.delay_start(plan, &new.id, UpdateOrder::StopFirst, Duration::ZERO);
}

/// Gives up a successor; its predecessor stays. One that never had a node and did not fail leaves no trace.
pub(crate) fn cancel(plan: &mut Plan, new: &Task) {
    let is_history = new.state() >= TaskState::Assigned;
    plan.desire(&new.id, if is_history { TaskState::Shutdown } else { TaskState::Remove });
}
