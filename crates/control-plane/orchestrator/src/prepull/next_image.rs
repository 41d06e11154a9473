//! Lets a node fetch the image of an update before it has a task with that image.
//!
//! The request is in a running task of the node (`next_image`), and the answer in that task's status (`fetched_image`).

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::{ImageRequest, Node, Service, Task};
use swarm_scheduler::successor::link;
use swarm_store::{PORTION, Tables};
use swarm_task_rules::image::image_request;

use super::may_keep;
use crate::dirty::suits;
use crate::plan::Plan;
use crate::task::{is_on_full_node, is_runnable};
use crate::update::phase::UpdatePhase;

/// How many nodes of a service fetch ahead at most. Each costs a write, and all of them must fit into one plan.
const AHEAD_MAX: usize = PORTION / 2;

/// How far the node of an old task is with the image of the new one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Fetch {
    NotAsked,
    Running,
    Done,
    Failed(String),
}

/// While a service is updated to another image, asks its nodes to fetch that image, so that later slots don't wait for
/// it one after the other. Withdraws the requests that no update needs any more.
pub(crate) fn fetch_ahead(plan: &mut Plan, service: &Service, phase: UpdatePhase) {
    let spec = service.task_spec();
    let wanted = spec.filter(|_| phase == UpdatePhase::Updating).and_then(image_request);
    let tasks = || plan.tables.tasks_by_service(&service.id).filter(|task| is_runnable(task));
    let is_stale = |task: &&Arc<Task>| {
        task.next_image.as_deref().is_some_and(|it| Some(it) != wanted.as_ref())
    };
    let stale: Vec<String> = tasks().filter(is_stale).map(|task| task.id.clone()).collect();
    let chosen = match &wanted {
        Some(wanted) => choose(&plan.tables, service, &tasks().collect::<Vec<_>>(), wanted),
        None => Vec::new(),
    };
    // The withdrawals come first, since a task with a stale request may also be chosen for the new image.
    for id in stale {
        plan.update_task(&id, |task| task.next_image = None);
    }
    for id in chosen {
        plan.update_task(&id, |task| task.next_image = wanted.clone().map(Box::new));
    }
}

/// One task on each node that neither has nor fetches the `wanted` image.
fn choose(
    tables: &Tables,
    service: &Service,
    tasks: &[&Arc<Task>],
    wanted: &ImageRequest,
) -> Vec<String> {
    let is_asked = |task: &Task| task.next_image.as_deref() == Some(wanted);
    let mut covered = BTreeSet::new();
    for task in tasks {
        if is_asked(task) || request_of(task).is_some_and(|own| is_same_image(&own, wanted)) {
            covered.insert(task.node_id.as_str());
        }
        // A successor fetches the image itself, on whichever node it gets.
        covered.extend(link(task).map(|link| link.node_id.as_str()));
    }
    let room = AHEAD_MAX.saturating_sub(tasks.iter().filter(|task| is_asked(task)).count());
    let able = tasks.iter().filter(|task| may_keep(tables, task) && !is_on_full_node(tables, task));
    let chosen = able.filter(|task| {
        covered.insert(task.node_id.as_str()) && may_run_successor(tables, service, task)
    });
    chosen.take(room).map(|task| task.id.clone()).collect()
}

/// Asks the node of `old` to fetch the image of `new`.
pub(super) fn ask(plan: &mut Plan, old: &Task, new: &Task) {
    plan.update_task(&old.id, |old| old.next_image = request_of(new).map(Box::new));
}

/// Whether the node of a task could take a new task of its service, once the task has stopped.
pub(super) fn may_run_successor(tables: &Tables, service: &Service, task: &Task) -> bool {
    tables.get::<Node>(&task.node_id).is_some_and(|node| {
        node.availability() == Availability::Active && suits(service.placement(), node)
    })
}

/// How far the node of `old` is with the image of `new`.
pub(super) fn fetch(tables: &Tables, old: &Task, new: &Task) -> Fetch {
    match request_of(new) {
        Some(wanted) if !is_on_node(tables, &old.node_id, new) => answer(old, &wanted),
        _ => Fetch::Done,
    }
}

/// Whether another task of the same service shows that a node has the image of `new`.
pub(super) fn is_on_node(tables: &Tables, node_id: &str, new: &Task) -> bool {
    let Some(wanted) = request_of(new) else { return true };
    // A tag may have moved since an earlier version of the service got its image.
    let is_pinned = wanted.local_image.is_some() || wanted.reference.contains('@');
    let runs_it = |other: &Task| {
        other.spec_version == new.spec_version
            || (is_pinned && request_of(other).is_some_and(|own| is_same_image(&own, &wanted)))
    };
    tables.tasks_by_node(node_id).any(|other| {
        other.service_id == new.service_id
            && other.is_running()
            && (runs_it(other) || answer(other, &wanted) == Fetch::Done)
    })
}

fn answer(task: &Task, wanted: &ImageRequest) -> Fetch {
    if task.next_image.as_deref() != Some(wanted) {
        return Fetch::NotAsked;
    }
    let Some(status) = task.status.as_ref().filter(|it| it.fetched_image == task.next_image) else {
        return Fetch::Running;
    };
    if status.fetch_error.is_empty() {
        Fetch::Done
    } else {
        Fetch::Failed(status.fetch_error.clone())
    }
}

fn is_same_image(one: &ImageRequest, other: &ImageRequest) -> bool {
    one.reference == other.reference && one.local_image == other.local_image
}

fn request_of(task: &Task) -> Option<ImageRequest> {
    image_request(task.spec.as_deref()?)
}
