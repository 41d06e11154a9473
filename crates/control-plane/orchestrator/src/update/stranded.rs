//! Slots that can't proceed for a reason that says nothing about the new version. They must not hold the others.
//!
//! - A slot is *stranded* if its own node takes no new task, and no other node has room. If the node is paused, the slot
//!   keeps its old task and goes last. If the old task is gone, the update goes on without the slot.
//! - A slot is *crowded out* if the service has more slots than room, and another slot has taken its place. The update
//!   goes on, and the next old task makes room for one of the slots that wait.

use std::collections::VecDeque;

use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::{Node, Service, Task, TaskState};
use swarm_store::Tables;

use super::capacity;
use super::worker::{is_refused, keeps_running};
use crate::restart::delay::is_stopping;
use crate::slot::SlotKey;
use crate::task::{created_at, is_on_full_node, is_runnable};

/// Whether the last node of a slot is paused, full, drained, down or removed.
pub(super) fn is_stranded(tables: &Tables, slot: &SlotKey) -> bool {
    let tasks = slot.tasks(tables);
    let placed = tasks.iter().filter(|task| !task.node_id.is_empty());
    // A task that should still run says more than a successor that was given up.
    let Some(last) = placed.max_by_key(|task| (is_runnable(task), created_at(task))) else {
        return false;
    };
    !takes_tasks(tables, &last.node_id) || is_on_full_node(tables, last)
}

/// Whether a node is up and active.
pub(super) fn takes_tasks(tables: &Tables, node_id: &str) -> bool {
    let node = tables.get::<Node>(node_id);
    node.is_some_and(|node| !node.is_down() && node.availability() == Availability::Active)
}

/// Moves the stranded slots at the front of a queue to its back. Returns false if it has no other slots.
pub(super) fn postpone(tables: &Tables, queue: &mut VecDeque<SlotKey>) -> bool {
    let first_free = queue.iter().position(|slot| !is_stranded(tables, slot));
    first_free.inspect(|position| queue.rotate_left(*position)).is_some()
}

/// Whether `task` is all that its slot has, and waits for the room that the next running slot in `queue` occupies.
pub(super) fn is_crowded_out(
    tables: &Tables,
    service: &Service,
    task: &Task,
    queue: &VecDeque<SlotKey>,
) -> bool {
    if !is_refused(task) || keeps_running(tables, &SlotKey::of(service, task), &task.id) {
        return false;
    }
    let next =
        queue.iter().find(|slot| keeps_running(tables, slot, "") && !is_stranded(tables, slot));
    next.is_some_and(|next| capacity::would_make_room(tables, service, task, &next.tasks(tables)))
}

/// Whether no task of a service is starting or stopping, so that waiting will free no room.
pub(super) fn is_at_a_standstill(tables: &Tables, service: &Service) -> bool {
    let is_starting =
        |task: &Task| is_runnable(task) && task.state() < TaskState::Running && !is_refused(task);
    !tables.tasks_by_service(&service.id).any(|task| is_starting(task) || is_stopping(tables, task))
}
