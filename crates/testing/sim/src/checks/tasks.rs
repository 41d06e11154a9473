//! Checks that tasks only move forward, and stay on their assigned node.

use swarm_proto::v1::{Task, TaskState};
use swarm_store::{Change, Commit, Delta};

use crate::violation::{Violation, violation};

pub(crate) fn check(commit: &Commit) -> Result<(), Violation> {
    commit.changes.iter().try_for_each(|change| match change {
        Change::Task(Delta { old: Some(old), new: Some(new) }) => step(old, new),
        _ => Ok(()),
    })
}

/// Whether the orchestrator lets a task continue because its node came back and no replacement was placed meanwhile.
/// This is the only allowed step back, and only for tasks that have not ended.
fn is_resumed(old: &Task, new: &Task) -> bool {
    old.desired_state() == TaskState::Shutdown && !new.has_ended()
}

fn step(old: &Task, new: &Task) -> Result<(), Violation> {
    let id = &new.id;
    if new.state() < old.state() {
        let from = old.state().as_str_name();
        let to = new.state().as_str_name();
        return Err(violation!("task states move forward: task {id} goes from {from} to {to}"));
    }
    if new.desired_state < old.desired_state && !is_resumed(old, new) {
        let from = old.desired_state;
        let to = new.desired_state;
        return Err(violation!("desired states move forward: task {id} goes from {from} to {to}"));
    }
    if !old.node_id.is_empty() && old.node_id != new.node_id {
        let from = &old.node_id;
        let to = &new.node_id;
        return Err(violation!("a task stays on its node: task {id} goes from {from} to {to}"));
    }
    Ok(())
}
