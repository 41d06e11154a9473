//! Global services: one task on every node that is up, not drained, and meets the constraints.
//!
//! Mirrors SwarmKit's `manager/orchestrator/global`.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_proto::id::NodeId;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::{Node, Service, Task, TaskState};

use crate::dirty::{is_dirty, suits};
use crate::plan::Plan;
use crate::restart::policy::updatable;
use crate::restart::{Restarts, hold};
use crate::slot::SlotKey;
use crate::task::{is_invalid, is_serving};
use crate::update::Updates;
use crate::update::phase::UpdatePhase;
use crate::update::trial::is_proven;

/// Creates tasks on the nodes that should have one, and shuts down tasks on the others.
pub(crate) fn reconcile(
    plan: &mut Plan,
    restarts: &mut Restarts,
    updates: &mut Updates,
    service: &Service,
) {
    let mut by_node: BTreeMap<NodeId, Vec<Arc<Task>>> = BTreeMap::new();
    for task in plan.tables.tasks_by_service(&service.id) {
        by_node.entry(task.node_id()).or_default().push(task.clone());
    }
    by_node = by_node
        .into_iter()
        .map(|(node, tasks)| (node, updatable(&plan.tables, service, &tasks)))
        .collect();

    let mut current = Vec::new();
    let nodes: Vec<_> =
        plan.tables.iter::<Node>().filter(|node| !is_invalid(node)).cloned().collect();
    for node in nodes {
        let tasks = by_node.remove(&node.id).unwrap_or_default();
        if !belongs_on(service, &node) {
            shut_down(plan, &tasks);
        } else if node.availability() == Availability::Active {
            if tasks.is_empty() {
                add(plan, restarts, service, &node);
            } else {
                current.push(tasks);
            }
        }
    }
    // The remaining tasks are on nodes that are down, drained or removed.
    for mut tasks in by_node.into_values() {
        tasks.retain(|task| hold::until(plan.now, &plan.tables, service, task).is_none());
        shut_down(plan, &tasks);
    }
    updates.start(plan, restarts, service, &current);
}

/// Reconciles a service on one node that changed. When a node becomes active again or returns, its outdated task is
/// replaced at once if the current version works elsewhere. Otherwise the task is left to an update, and stays while that
/// update is paused. SwarmKit would give every node that changes the version that has just failed.
pub(crate) fn reconcile_node(
    plan: &mut Plan,
    restarts: &mut Restarts,
    updates: &mut Updates,
    service: &Service,
    node: &Node,
) {
    if is_invalid(node) || node.availability() == Availability::Pause || !belongs_on(service, node)
    {
        return;
    }
    let slot = SlotKey::on_node(service, node);
    let tasks = updatable(&plan.tables, service, &slot.tasks(&plan.tables));
    if tasks.is_empty() {
        return add(plan, restarts, service, node);
    }
    let (outdated, current): (Vec<_>, Vec<_>) =
        tasks.iter().cloned().partition(|task| is_dirty(service, task, Some(node)));
    match updates.phase(service) {
        UpdatePhase::Paused => {}
        UpdatePhase::Updating if outdated.is_empty() => {}
        UpdatePhase::Updating => updates.revisit(slot),
        // The proxy of an upgraded node keeps serving until its successor does.
        UpdatePhase::Settled
            if outdated.iter().any(|task| is_serving(task))
                && (is_proxy(service) || !is_proven(plan.now, &plan.tables, service)) =>
        {
            updates.start(plan, restarts, service, &[tasks]);
        }
        UpdatePhase::Settled => {
            shut_down(plan, &outdated);
            shut_down(plan, current.get(1..).unwrap_or_default());
            if current.is_empty() {
                add(plan, restarts, service, node);
            }
        }
    }
}

/// Handles a task that ended or whose node changed.
pub(crate) fn restart(
    plan: &mut Plan,
    restarts: &mut Restarts,
    service: &Service,
    task: &Arc<Task>,
) {
    let node = plan.tables.get::<Node>(&task.node_id).cloned();
    let stays = node.is_some_and(|node| {
        !is_invalid(&node)
            && node.availability() != Availability::Pause
            && belongs_on(service, &node)
    });
    if stays {
        restarts.restart(plan, service, task);
    } else {
        plan.desire(&task.id, TaskState::Shutdown);
    }
}

/// The proxy and the dashboard leave out the nodes that can't run them. A task that waited there would hold up every update.
fn belongs_on(service: &Service, node: &Node) -> bool {
    let serves_dashboard = || node.task_policy().is_some_and(|policy| policy.serves_dashboard);
    let is_dashboard = service.task_spec().is_some_and(swarm_task_rules::dashboard::is_built_in);
    suits(service.placement(), node)
        && (!is_proxy(service) || node.is_ours())
        && (!is_dashboard || serves_dashboard())
}

fn is_proxy(service: &Service) -> bool {
    service.task_spec().is_some_and(swarm_task_rules::proxy::is_built_in)
}

fn add(plan: &mut Plan, restarts: &mut Restarts, service: &Service, node: &Node) {
    let slot = SlotKey::on_node(service, node);
    let task = restarts.new_task(plan, service, &slot);
    restarts.fill(plan, service, task);
}

fn shut_down(plan: &mut Plan, tasks: &[Arc<Task>]) {
    for task in tasks {
        plan.desire(&task.id, TaskState::Shutdown);
    }
}
