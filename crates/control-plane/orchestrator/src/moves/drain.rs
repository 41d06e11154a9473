//! Leaves a drained node without downtime: each task stops when its replacement runs on another node, at the pace of
//! the service's updates.

use std::sync::Arc;
use std::time::SystemTime;

use swarm_proto::timestamp::to_duration;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::task_move::Reason;
use swarm_proto::v1::{Node, Service, Task};
use swarm_store::{PORTION, Tables};

use super::survey::Survey;
use super::{is_held, pair};
use crate::defaults::update_config;
use crate::dirty::{has_cluster_volumes, is_dirty};
use crate::members;
use crate::options::Drain;
use crate::plan::Plan;
use crate::restart::Restarts;
use crate::task::is_draining;
use crate::update::phase::UpdatePhase;

/// Whether a drained node keeps a task until its replacement runs.
pub(crate) fn keeps(tables: &Tables, node: &Node, task: &Task) -> bool {
    task.is_running()
        && is_draining(node)
        && tables.get::<Service>(&task.service_id).is_some_and(|service| is_enabled(service))
}

/// Whether a task still has to leave its node.
pub(super) fn must_leave(tables: &Tables, service: &Service, task: &Task) -> bool {
    is_enabled(service) && tables.get::<Node>(&task.node_id).is_some_and(|node| is_draining(node))
}

/// Whether an outdated task has to stay because the service's update is paused: its replacement would get the
/// specification of the update, which may have caused the failures.
pub(super) fn stays(tables: &Tables, service: &Service, phase: UpdatePhase, task: &Task) -> bool {
    let node = tables.get::<Node>(&task.node_id).map(|node| &**node);
    phase == UpdatePhase::Paused && is_dirty(service, task, node)
}

/// Begins the moves that the budget allows. Returns when it will allow more.
pub(super) fn step(
    plan: &mut Plan,
    restarts: &mut Restarts,
    service: &Service,
    phase: UpdatePhase,
    survey: &Survey,
) -> Option<SystemTime> {
    let may_leave = |task: &&Arc<Task>| {
        must_leave(&plan.tables, service, task) && !stays(&plan.tables, service, phase, task)
    };
    let leaving = survey.settled.iter().filter(may_leave);
    let (held, leaving): (Vec<_>, Vec<_>) =
        leaving.cloned().partition(|task| is_held(plan, service, task));
    let next_check = (!held.is_empty()).then(|| members::next_check(plan.now));
    if leaving.is_empty() {
        return next_check;
    }
    let config = update_config(service, false);
    let delay = config.delay.as_ref().map_or_default(to_duration);
    // A parallelism of 0 means no limit.
    let parallelism = match usize::try_from(config.parallelism) {
        Ok(limit) if limit > 0 => limit,
        _ => usize::MAX,
    };
    let free = parallelism.saturating_sub(survey.busy(plan.now, delay));
    let total = leaving.len();
    let mut begun = 0;
    for task in leaving.into_iter().take(free) {
        if plan.len() >= PORTION {
            return Some(plan.now);
        }
        pair::begin(plan, restarts, service, &task, Reason::Drain, None, &survey.avoided);
        begun += 1;
    }
    next_check.or(survey.next_free_at(plan.now, delay).filter(|_| begun < total))
}

/// A replacement could wait forever for a cluster volume that the old task has.
fn is_enabled(service: &Service) -> bool {
    matches!(service.mode(), Some(Mode::Replicated(_)))
        && Drain::of(service) == Drain::StartFirst
        && !has_cluster_volumes(service)
}
