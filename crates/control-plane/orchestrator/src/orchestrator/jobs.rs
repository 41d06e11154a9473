//! Jobs: tasks that run to completion, a given number in total (replicated) or one per node (global).
//!
//! The slots of jobs are numbered from 0: the CLI expects this, and would wait forever for a missing slot. A job can
//! run again as a new iteration; only tasks of the newest iteration count. Each slot of a replicated job completes
//! once. If the restart policy doesn't allow another attempt, a failed slot is not filled again. Mirrors SwarmKit's
//! `manager/orchestrator/jobs`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_proto::id::NodeId;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::{Node, ReplicatedJob, Service, Task, TaskState, Version, node_status};
use swarm_slot_copies::leader::fitted_mode;
use swarm_store::{PORTION, Tables};
use swarm_task_rules::labels::DataJob;

use crate::dirty::suits;
use crate::options::cron::{Concurrency, concurrency};
use crate::plan::Plan;
use crate::restart::Restarts;
use crate::restart::policy::final_task;
use crate::slot::SlotKey;
use crate::task::{is_complete, is_invalid};

/// Maximum number of new tasks of a job in one plan.
const NEW_MAX: usize = 4 * PORTION;

/// Starts as many tasks as may run at the same time, until all completions are reached or in progress. Returns whether
/// all of them fit into the plan.
pub(crate) fn reconcile_replicated(
    plan: &mut Plan,
    restarts: &mut Restarts,
    service: &Service,
    job: &ReplicatedJob,
) -> bool {
    let taken = taken_slots(plan, service);
    // A job without completions stays so: a stack can keep a restore ready that way.
    let job = if taken.is_empty() && job.total_completions > 0 {
        fit_to_target(plan, service).unwrap_or(*job)
    } else {
        *job
    };
    if awaits_first(service) {
        return true;
    }
    let running = taken.values().filter(|running| **running).count() as u64;
    let allowed = job.total_completions.saturating_sub(taken.len() as u64);
    let count = job.max_concurrent.saturating_sub(running).min(allowed);
    let numbers: BTreeSet<_> = taken.keys().map(|slot| slot.number).collect();
    let free = (0..).filter(|number| !numbers.contains(number));
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    for number in free.take(count.min(NEW_MAX)) {
        add(plan, restarts, service, number, NodeId::default());
    }
    count <= NEW_MAX
}

/// Writes the numbers of a backup or a restore into its specification, since clients wait for that many completions.
fn fit_to_target(plan: &mut Plan, service: &Service) -> Option<ReplicatedJob> {
    let job = fitted_mode(&plan.tables, service)?;
    let mode = Mode::ReplicatedJob(job);
    if service.mode() != Some(&mode) {
        plan.update_service(&service.id, |service| {
            service.spec.get_or_insert_default().mode = Some(mode)
        });
    }
    Some(job)
}

/// Starts a task on every suitable node that has none of this iteration. Shuts down tasks that wait for a node which is
/// no longer suitable: they would wait forever, and block the job's schedule.
pub(crate) fn reconcile_global(plan: &mut Plan, restarts: &mut Restarts, service: &Service) {
    let waits = |task: &&Arc<Task>| {
        task.state() < TaskState::Assigned
            && task.desired_state() <= TaskState::Complete
            && !accepts_tasks(plan, service, &task.node_id)
    };
    let waiting = plan.tables.tasks_by_service(&service.id).filter(waits);
    let waiting: Vec<_> = waiting.map(|task| task.id.clone()).collect();
    waiting.iter().for_each(|id| plan.desire(id, TaskState::Shutdown));
    let taken = taken_slots(plan, service);
    if awaits_first(service) {
        return;
    }
    let fit = |node: &&Arc<Node>| {
        suits(service.placement(), node)
            && node.availability() == Availability::Active
            && node.state() == node_status::State::Ready
    };
    let nodes: Vec<_> =
        plan.tables.iter::<Node>().filter(fit).map(|node| node.id.clone()).collect();
    for node in nodes.into_iter().filter(|node| !taken.keys().any(|slot| *slot.node_id == **node)) {
        add(plan, restarts, service, 0, node.into());
    }
}

/// Whether a node may run new tasks of a global job, regardless of whether it is up.
fn accepts_tasks(plan: &Plan, service: &Service, node_id: &str) -> bool {
    plan.tables.get::<Node>(node_id).is_some_and(|node| {
        suits(service.placement(), node) && node.availability() == Availability::Active
    })
}

/// Replaces a task that failed or lost its node. A global job's task is only shut down if its node is lost or no longer
/// suitable.
pub(crate) fn restart(
    plan: &mut Plan,
    restarts: &mut Restarts,
    service: &Service,
    task: &Arc<Task>,
) {
    let is_global = matches!(service.mode(), Some(Mode::GlobalJob(_)));
    let invalid = plan.tables.get::<Node>(&task.node_id).is_none_or(|node| is_invalid(node));
    if is_global && (invalid || !accepts_tasks(plan, service, &task.node_id)) {
        plan.desire(&task.id, TaskState::Shutdown);
    } else {
        restarts.restart(plan, service, task);
    }
}

/// The slots that need no new task, and whether a task in the slot should still run.
fn taken_slots(plan: &mut Plan, service: &Service) -> BTreeMap<SlotKey, bool> {
    let mut slots: BTreeMap<SlotKey, Vec<Arc<Task>>> = BTreeMap::new();
    for task in current_tasks(plan, service) {
        slots.entry(SlotKey::of(service, &task)).or_default().push(task);
    }
    let taken = slots.into_iter().filter_map(|(slot, tasks)| {
        if tasks.iter().any(|task| is_complete(task)) {
            return Some((slot, false));
        }
        if tasks.iter().any(|task| task.desired_state() <= TaskState::Complete) {
            return Some((slot, true));
        }
        final_task(&plan.tables, service, &tasks).map(|_| (slot, false))
    });
    taken.collect()
}

/// The tasks of the newest iteration. Also removes running tasks of older iterations, unless the job's schedule allows
/// them to continue.
fn current_tasks(plan: &mut Plan, service: &Service) -> Vec<Arc<Task>> {
    let tasks: Vec<_> = plan.tables.tasks_by_service(&service.id).cloned().collect();
    let newest = iteration(service);
    let (current, old): (Vec<_>, Vec<_>) =
        tasks.into_iter().partition(|task| task.job_iteration == Some(newest));
    if concurrency(service.spec.as_ref()) == Some(Concurrency::Allow) {
        return current;
    }
    for task in old.iter().filter(|task| task.state() <= TaskState::Running) {
        plan.desire(&task.id, TaskState::Remove);
    }
    current
}

/// Whether no task of a job should run any more, and its newest iteration needs no new ones.
pub(crate) fn is_over(tables: &Tables, service: &Service) -> bool {
    // A backup that waits for one slot must not keep the next run from the others.
    let only_waits = |task: &Task| {
        DataJob::of_task(task).is_some()
            && (task.node_id.is_empty() || task.desired_state() == TaskState::Ready)
    };
    let lives = |task: &Task| {
        task.desired_state() <= TaskState::Complete && !task.has_ended() && !only_waits(task)
    };
    let mut slots = BTreeSet::new();
    for task in tables.tasks_by_service(&service.id) {
        if lives(task) {
            return false;
        }
        if is_of_iteration(task, service) {
            slots.insert(task.slot);
        }
    }
    match service.mode() {
        Some(Mode::ReplicatedJob(job)) => {
            awaits_first(service) || slots.len() as u64 >= job.total_completions
        }
        _ => true,
    }
}

/// Whether a job waits for the first tick of its schedule.
fn awaits_first(service: &Service) -> bool {
    let status = service.job_status.as_ref().and_then(|status| status.cron.as_ref());
    status.is_some_and(|status| status.awaits_first)
}

/// The current iteration of a job; the control service increments it.
fn iteration(service: &Service) -> Version {
    let status = service.job_status.as_ref();
    status.and_then(|status| status.job_iteration).unwrap_or_default()
}

/// Whether a task belongs to the newest iteration of a job.
pub(crate) fn is_of_iteration(task: &Task, service: &Service) -> bool {
    task.job_iteration.is_some() && task.job_iteration == Some(iteration(service))
}

fn add(plan: &mut Plan, restarts: &mut Restarts, service: &Service, number: u64, node_id: NodeId) {
    let slot = SlotKey { service_id: service.id.as_str().into(), number, node_id };
    let task = Task {
        desired_state: TaskState::Complete.into(),
        job_iteration: Some(iteration(service)),
        ..restarts.new_task(plan, service, &slot)
    };
    restarts.fill(plan, service, task);
}
