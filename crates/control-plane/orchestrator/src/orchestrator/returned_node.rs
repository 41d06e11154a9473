//! Restores the tasks of a node that was down and has returned, if they were not replaced elsewhere.
//!
//! The replacement of a lost task may not find a node for as long as the old node is down: because of a constraint,
//! because the other nodes are full or down too, or because a global service's task belongs to that node. The
//! containers on the node may have kept running, and stopping them for a replacement on the same node would cause
//! needless downtime. SwarmKit replaces them.
//!
//! A service may also prefer the returning task to a replacement that already runs (`swarm.return=original`): then both
//! run until `duplicates` has stopped one.
//!
//! This is the only place where a desired state moves backward, and only if no agent can have seen the later state: the
//! node has had no session since its task was marked for shutdown. If an agent has seen it anyway, the task ends and is
//! replaced like any other.

use std::cmp::Reverse;
use std::sync::Arc;

use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::{Node, Service, Task, TaskState};

use crate::defaults::mode;
use crate::dirty::{is_dirty, placement, suits};
use crate::orchestrator::duplicates::{created_at, prefers_original};
use crate::plan::Plan;
use crate::restart::Restarts;
use crate::slot::SlotKey;
use crate::task::{availability, is_dead, is_invalid, is_runnable, observed, status_time};
use crate::update::Updates;

/// Restores the tasks of a returned node if no replacement runs, or if the service prefers the original. Returns the
/// tasks whose replacements are still running.
pub(crate) fn restore_tasks(
    plan: &mut Plan,
    restarts: &mut Restarts,
    updates: &Updates,
    node: &Node,
) -> Vec<String> {
    let mut duplicated = Vec::new();
    if is_invalid(node) {
        return duplicated;
    }
    let mut tasks: Vec<Arc<Task>> =
        plan.tables.tasks_by_node(&node.id).filter(|task| was_shut_down(task)).cloned().collect();
    // If a slot has several tasks, the newest is restored.
    tasks.sort_by_key(|task| Reverse(status_time(task)));
    for task in tasks {
        let Some(service) = plan.tables.get::<Service>(&task.service_id).cloned() else { continue };
        if updates.is_running(&service.id)
            || is_dirty(&service, &task, Some(node))
            || !suits(placement(&service), node)
        {
            continue;
        }
        let slot = SlotKey::of(&service, &task);
        let others: Vec<_> =
            slot.tasks(&plan.tables).into_iter().filter(|other| is_runnable(other)).collect();
        let is_free = match mode(&service) {
            // A slot without any task that should run has been removed by scaling down.
            Some(Mode::Replicated(_)) => {
                !others.is_empty() && others.iter().all(|other| is_unplaced(other))
            }
            Some(Mode::Global(_)) => {
                others.is_empty() && availability(node) == Availability::Active
            }
            _ => false,
        };
        let is_preferred = prefers_original(&service)
            && !others.is_empty()
            && others.iter().all(|other| created_at(other) >= created_at(&task));
        if !is_free && !is_preferred {
            continue;
        }
        let newest = others.iter().map(|other| created_at(other)).max();
        for other in others {
            if is_free {
                restarts.take_back(&slot, &other);
                plan.desire(&other.id, TaskState::Remove);
            } else if Some(created_at(&other)) == newest {
                duplicated.push(task.id.clone());
            } else {
                // This task returned too, but is newer than the original. Only the newest replacement stays until the
                // original has settled.
                plan.desire(&other.id, TaskState::Shutdown);
            }
        }
        plan.update_task(&task.id, |task| task.desired_state = TaskState::Running as i32);
    }
    duplicated
}

/// Whether a task was marked for shutdown while its node was down, and may still be running there. A machine that
/// shuts down withdraws its tasks before it stops them.
fn was_shut_down(task: &Task) -> bool {
    task.desired_state == TaskState::Shutdown as i32
        && observed(task) == TaskState::Running as i32
        && !is_dead(task)
        && task.status.as_ref().is_some_and(|status| !status.is_withdrawn)
        && !task.service_id.is_empty()
}

fn is_unplaced(task: &Task) -> bool {
    task.node_id.is_empty() && observed(task) < TaskState::Assigned as i32
}
