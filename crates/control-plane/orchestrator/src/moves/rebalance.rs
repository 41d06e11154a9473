//! Spreads a service evenly again: chooses the next tasks to move, to nodes that have been available for long enough.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::SystemTime;

use swarm_proto::id::NodeId;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::task_move::Reason;
use swarm_proto::v1::{Node, Service, Task};
use swarm_scheduler::balance::{NodeLoad, Shift, next_shift};
use swarm_store::{PORTION, Tables};

use super::failures::blocked_nodes;
use super::survey::Survey;
use super::{drain, is_held, pair};
use crate::dirty::is_dirty;
use crate::members;
use crate::options::Rebalance;
use crate::plan::Plan;
use crate::restart::Restarts;
use crate::task::is_runnable;

/// Begins the moves that the budget allows. Returns when the budget or a new node will allow more.
pub(super) fn step(
    plan: &mut Plan,
    restarts: &mut Restarts,
    service: &Service,
    options: Rebalance,
    survey: Survey,
    changed_at: &BTreeMap<NodeId, SystemTime>,
) -> Option<SystemTime> {
    let now = plan.now;
    let cooled_at = |node: &Node| changed_at.get(&node.id).map_or(now, |at| *at + options.cooldown);
    let mut movable = survey.settled.clone();
    let free = options.parallelism.saturating_sub(survey.busy(now, options.delay));
    let mut blocked_nodes = blocked_nodes(&plan.tables, service, now);
    blocked_nodes.extend(survey.retried_nodes(now));
    // Another failure would delay all moves, and those away from drained nodes are more important.
    let is_draining =
        survey.settled.iter().any(|task| drain::must_leave(&plan.tables, service, task));
    let is_closed = |node: &Node| is_draining && survey.avoided.contains(&node.id);
    let accepts = |node: &Node| {
        cooled_at(node) <= now && !blocked_nodes.contains_key(&node.id) && !is_closed(node)
    };
    for _ in 0..free {
        if plan.len() >= PORTION {
            return Some(now);
        }
        let Some((task, to)) = next(&plan.tables, service, &movable, &survey.avoided, accepts)
        else {
            break;
        };
        if is_held(plan, service, &task) {
            return Some(members::next_check(now));
        }
        movable.retain(|other| other.id != task.id);
        pair::begin(plan, restarts, service, &task, Reason::Rebalance, Some(to), &survey.avoided);
    }
    let cooldowns = plan.tables.iter::<Node>().filter(|node| is_active(node));
    let cooldowns = cooldowns.map(|node| cooled_at(node)).filter(|at| *at > now);
    cooldowns
        .chain(blocked_nodes.into_values())
        .chain(survey.next_free_at(now, options.delay))
        .min()
}

/// The next task to move, and its new node: an avoided one only if no other is suitable.
fn next(
    tables: &Tables,
    service: &Service,
    movable: &[Arc<Task>],
    avoided: &[String],
    accepts: impl Fn(&Node) -> bool,
) -> Option<(Arc<Task>, String)> {
    let may_move = |task: &&Arc<Task>| {
        let node = tables.get::<Node>(&task.node_id).map(|node| &**node);
        node.is_some_and(is_active) && !is_dirty(service, task, node)
    };
    let movable: Vec<_> = movable.iter().filter(may_move).collect();
    let sample = Task {
        spec: service.spec.as_ref()?.task.clone(),
        spec_version: service.spec_version,
        ..Task::clone(movable.first()?)
    };
    let counts = staying(tables, service);
    let sources: BTreeSet<&str> = movable.iter().map(|task| task.node_id.as_str()).collect();
    let shift_without = |closed: &[String]| {
        next_shift(tables, &sample, |node| NodeLoad {
            tasks: counts.get(node.id.as_str()).copied().unwrap_or_default(),
            has_movable: sources.contains(node.id.as_str()),
            accepts_tasks: is_active(node) && accepts(node) && !closed.contains(&node.id),
        })
    };
    let any = shift_without(&[])?;
    // Allow the avoided nodes one by one, the oldest failure first.
    let Shift { from, to } =
        (0..avoided.len()).find_map(|open| shift_without(&avoided[open..])).unwrap_or(any);
    // Move the newest task of the node, so that those that have run the longest continue.
    let leaving = movable.into_iter().filter(|task| task.node_id == from);
    let task = leaving.max_by_key(|task| (created_at(task), task.slot))?;
    Some((task.clone(), to))
}

/// The number of tasks on each node, now or soon, without those that are being moved away.
fn staying<'a>(tables: &'a Tables, service: &Service) -> BTreeMap<&'a str, u64> {
    let tasks = || {
        tables
            .tasks_by_service(&service.id)
            .filter(|task| is_runnable(task) && !task.has_ended() && !task.node_id.is_empty())
    };
    let leaving: BTreeSet<&str> =
        tasks().filter_map(|task| Some(task.moved.as_ref()?.task_id.as_str())).collect();
    let mut counts = BTreeMap::new();
    for task in tasks().filter(|task| !leaving.contains(task.id.as_str())) {
        *counts.entry(task.node_id.as_str()).or_default() += 1;
    }
    counts
}

fn is_active(node: &Node) -> bool {
    !node.is_down() && node.availability() == Availability::Active
}

fn created_at(task: &Task) -> (i64, i32) {
    let created = task.meta.as_ref().and_then(|meta| meta.created_at.as_ref());
    created.map_or((0, 0), |at| (at.seconds, at.nanos))
}
