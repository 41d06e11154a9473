//! Checks that rebalancing and draining leave no gap in a service, and respect its limit on concurrent moves.

use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::task_move::Reason;
use swarm_proto::v1::update_status::UpdateState;
use swarm_proto::v1::{Node, Service, Task, TaskMove, TaskState, UpdateStatus, node_status};
use swarm_store::{Change, Commit, Delta, Tables};

use crate::violation::{Violation, violation};

/// The label with which clients request rebalancing, one move at a time.
pub(crate) const REBALANCE_LABEL: &str = "swarm.rebalance";

pub(crate) fn check(commit: &Commit) -> Result<(), Violation> {
    commit.changes.iter().try_for_each(|change| match change {
        Change::Task(Delta { old: None, new: Some(new) }) if moved(new).is_some() => {
            within_budget(&commit.tables, new)
        }
        Change::Task(Delta { old: Some(old), new: Some(new) })
            if is_runnable(old) && !is_runnable(new) =>
        {
            is_replaced(&commit.tables, new)
        }
        _ => Ok(()),
    })
}

fn within_budget(tables: &Tables, started: &Task) -> Result<(), Violation> {
    let Some(service) = tables.get::<Service>(&started.service_id) else { return Ok(()) };
    let update = service.spec.as_ref().and_then(|spec| spec.update.as_ref());
    let drained = update.map_or(1, |update| update.parallelism);
    let in_progress = tables.tasks_by_service(&service.id).filter(|task| {
        let old = moved(task).and_then(|moved| tables.get::<Task>(&moved.task_id));
        is_runnable(task) && old.is_some_and(|old| is_runnable(old))
    });
    let in_progress = in_progress.count() as u64;
    if drained == 0 || in_progress <= drained.max(1) {
        return Ok(());
    }
    let id = &service.id;
    Err(violation!(
        "moves keep to their budget: {in_progress} of service {id}, of {drained} at a time"
    ))
}

/// Checks that a running task is not told to stop before its replacement is running.
fn is_replaced(tables: &Tables, old: &Task) -> Result<(), Violation> {
    let node = tables.get::<Node>(&old.node_id);
    let is_lost = node.is_none_or(|node| node.is_down());
    let service = tables.get::<Service>(&old.service_id);
    let state = service.and_then(|it| it.update_status.as_ref()).map(UpdateStatus::state);
    let is_not_updating =
        matches!(state, None | Some(UpdateState::Completed | UpdateState::RollbackCompleted));
    if is_lost || !is_not_updating || !old.is_running() {
        return Ok(());
    }
    let early = tables.tasks_by_slot(&old.service_id, old.slot).find(|new| {
        let replaces_old = moved(new).is_some_and(|moved| moved.task_id == old.id);
        replaces_old && is_runnable(new) && !new.is_running()
    });
    match early {
        Some(new) => Err(violation!(
            "a task runs until the one that takes its place does: {} was told to stop before {}",
            old.id,
            new.id
        )),
        None => Ok(()),
    }
}

/// How unevenly a service's tasks are distributed over the available nodes; `None` if it did not request rebalancing,
/// or if there is no such node.
pub(crate) fn unevenness(tables: &Tables, service: &Service) -> Option<usize> {
    let labels = &service.annotations()?.labels;
    labels.get(REBALANCE_LABEL)?;
    let is_open = |node: &&std::sync::Arc<Node>| {
        let spec = node.spec.as_ref();
        let is_ready = node.state() == node_status::State::Ready;
        is_ready && spec.is_none_or(|spec| spec.availability() == Availability::Active)
    };
    let count = |node: &std::sync::Arc<Node>| {
        let tasks = tables.tasks_by_node(&node.id);
        tasks.filter(|task| task.service_id == service.id && is_runnable(task)).count()
    };
    let counts: Vec<usize> = tables.iter::<Node>().filter(is_open).map(count).collect();
    Some(counts.iter().max()? - counts.iter().min()?)
}

/// The move that created a task. A prepull is none.
fn moved(task: &Task) -> Option<&TaskMove> {
    task.moved.as_deref().filter(|moved| moved.reason() != Reason::Prepull)
}

fn is_runnable(task: &Task) -> bool {
    task.desired_state() <= TaskState::Running
}
