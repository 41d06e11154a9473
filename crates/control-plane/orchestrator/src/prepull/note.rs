//! The status text of a task that keeps running for the image or the data of its successor.

use std::time::SystemTime;

use swarm_proto::ReasonKind;
use swarm_proto::v1::{Node, Task, TaskState};
use swarm_slot_copies::leader::is_copying;
use swarm_task_rules::reason;

use super::Prepull;
use super::verdict::{awaits_room, is_stranded, needs_a_new_home};
use crate::plan::Plan;
use crate::restart::wait_reason::clock;

/// How the text begins.
const PREFIX: &str = "runs until ";

/// Says on the old task which node it waits for. What its own node reports is more important, and stays.
pub(super) fn write(plan: &mut Plan, prepull: &Prepull, until: Option<SystemTime>) {
    let Prepull { old, new } = prepull;
    let is_placed = new.state() >= TaskState::Assigned;
    let node_id = if is_placed { &new.node_id } else { &old.node_id };
    let description = plan.tables.get::<Node>(node_id).and_then(|node| node.description.as_ref());
    let name = description.map_or(node_id, |description| &description.hostname);
    let limit = until.map_or_default(|at| format!(", or until {}", clock(plan.now, at)));
    let awaited = if is_copying(new) { "a copy of its data" } else { "the image of the next task" };
    let text = if needs_a_new_home(new) {
        format!("{PREFIX}another node can take its data")
    } else if awaits_room(&plan.tables, prepull) {
        format!("{PREFIX}a disk has room for the next task{limit}")
    } else if is_stranded(&plan.tables, prepull) {
        format!("{PREFIX}{name} is active again, or another node can take the next task")
    } else {
        format!("{PREFIX}{name} has {awaited}{limit}")
    };
    let current = old.error();
    if current != text && (current.is_empty() || is_on(old)) {
        plan.update_task(&old.id, |old| {
            old.status.get_or_insert_default().set_error(ReasonKind::AwaitsSuccessor, text)
        });
    }
}

/// Removes the text from a task that has it.
pub(super) fn remove(plan: &mut Plan, task_id: &str) {
    if plan.tables.get::<Task>(task_id).is_some_and(|task| is_on(task)) {
        plan.update_task(task_id, |task| task.status.get_or_insert_default().clear_error());
    }
}

/// Whether a task has the text.
pub(super) fn is_on(task: &Task) -> bool {
    task.status.as_ref().and_then(reason::of_status) == Some(ReasonKind::AwaitsSuccessor)
}
