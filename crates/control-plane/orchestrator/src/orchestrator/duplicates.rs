//! Slots in which a task that was considered lost has returned while its replacement runs, for services that prefer the
//! original task (`swarm.return=original`).
//!
//! ```text
//!  node returns ──► both run ──(the original has been up for SETTLING)──► the replacement stops
//!                       └──(either ends, or loses its node)────────────► the other stays, nothing is started
//! ```
//!
//! A node that returns may have lost its containers in a power failure, so the replacements stop only after the node
//! has had time to report. All of this state is in the tasks: a slot is in this situation if several of its tasks
//! should run and all of them match the specification.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::{Node, Service, Task, TaskState};
use swarm_store::Tables;

use crate::dirty::is_dirty;
use crate::moves::pair::Pair;
use crate::options::loss::{Return, return_policy};
use crate::plan::Plan;
use crate::restart::Restarts;
use crate::slot::SlotKey;
use crate::task::{created_at, is_invalid, is_runnable};

/// How long a returned node has to report which of its tasks no longer run.
pub(crate) const SETTLING: Duration = Duration::from_secs(5);

/// Whether a service prefers its original tasks to their replacements.
pub(crate) fn prefers_original(service: &Service) -> bool {
    matches!(service.mode(), Some(Mode::Replicated(_)))
        && return_policy(service.spec.as_ref()) == Return::Original
}

/// The other tasks that should run in a task's slot; a service with this option may briefly have several.
pub(crate) fn others(tables: &Tables, service: &Service, task: &Task) -> Vec<Arc<Task>> {
    if !prefers_original(service) {
        return Vec::new();
    }
    let mut tasks = SlotKey::of(service, task).tasks(tables);
    // A slot whose task is being moved has two tasks too, but `moves` handles these.
    if Pair::among(&tasks).is_some() {
        return Vec::new();
    }
    tasks.retain(|other| other.id != task.id && is_runnable(other));
    tasks
}

/// The original tasks of a service that run beside their replacements. For a new leader, which did not see them return.
pub(crate) fn originals(tables: &Tables, service: &Service) -> Vec<String> {
    if !prefers_original(service) {
        return Vec::new();
    }
    let mut slots: BTreeMap<u64, Vec<&Arc<Task>>> = BTreeMap::new();
    for task in tables.tasks_by_service(&service.id).filter(|task| is_runnable(task)) {
        slots.entry(task.slot).or_default().push(task);
    }
    let duplicated = slots
        .into_values()
        .filter(|tasks| tasks.len() > 1 && Pair::among(tasks.iter().copied()).is_none());
    let oldest =
        duplicated.filter_map(|tasks| tasks.into_iter().min_by_key(|task| created_at(task)));
    oldest.filter(|task| is_current(tables, service, task)).map(|task| task.id.clone()).collect()
}

/// Stops the replacements of a task that has returned and kept running.
pub(crate) fn settle(plan: &mut Plan, restarts: &mut Restarts, id: &str) {
    let Some(task) = plan.tables.get::<Task>(id).cloned() else { return };
    let Some(service) = plan.tables.get::<Service>(&task.service_id).cloned() else { return };
    let has_node = plan.tables.get::<Node>(&task.node_id).is_some_and(|node| !is_invalid(node));
    let is_up = is_runnable(&task) && task.is_running();
    if !is_up || !has_node || !is_current(&plan.tables, &service, &task) {
        return;
    }
    for other in others(&plan.tables, &service, &task) {
        if created_at(&other) >= created_at(&task) {
            restarts.forget(&other.id);
            plan.desire(&other.id, TaskState::Shutdown);
        }
    }
}

/// Whether a task matches its service's specification. If not, the other task belongs to an update and stays.
fn is_current(tables: &Tables, service: &Service, task: &Task) -> bool {
    !is_dirty(service, task, tables.get::<Node>(&task.node_id).map(|node| &**node))
}
