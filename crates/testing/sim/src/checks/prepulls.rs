//! Checks that a task which waits for its image doesn't start beside its predecessor, and doesn't cost that task its
//! life if the image doesn't exist.

use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{Node, Task, TaskState, node_status};
use swarm_scheduler::successor::link;
use swarm_store::{Change, Commit, Delta, Tables};

use crate::violation::{Violation, violation};

pub(crate) fn check(commit: &Commit) -> Result<(), Violation> {
    commit.changes.iter().try_for_each(|change| match change {
        Change::Task(Delta { old: Some(before), new: Some(task) })
            if task.desired_state() <= TaskState::Running && link(task).is_none() =>
        {
            let predecessor = link(before).and_then(|it| commit.tables.get::<Task>(&it.task_id));
            predecessor.map_or(Ok(()), |old| check_release(&commit.tables, old, task))
        }
        _ => Ok(()),
    })
}

/// Checks the moment at which `new` stops waiting.
fn check_release(tables: &Tables, old: &Task, new: &Task) -> Result<(), Violation> {
    if old.state() != TaskState::Running {
        return Ok(());
    }
    if old.desired_state() <= TaskState::Running {
        return Err(violation!("a successor runs alone: {} may start beside {}", new.id, old.id));
    }
    // After a failure, the update may go on.
    if has_absent_image(new) && new.state() < TaskState::Running && is_on_active_node(tables, old) {
        return Err(violation!(
            "the image comes first: {} was told to stop for {}",
            old.id,
            new.id
        ));
    }
    Ok(())
}

fn has_absent_image(task: &Task) -> bool {
    let runtime = task.runtime();
    matches!(runtime, Some(Runtime::Container(it)) if it.image.starts_with("absent:"))
}

fn is_on_active_node(tables: &Tables, task: &Task) -> bool {
    tables.get::<Node>(&task.node_id).is_some_and(|node| {
        node.status.as_ref().is_some_and(|it| it.state() != node_status::State::Down)
            && node.availability() == Availability::Active
    })
}
