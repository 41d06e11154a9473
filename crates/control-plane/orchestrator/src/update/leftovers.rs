//! Leaves each slot with one task when an update stops halfway, because it pauses or another one supersedes it.
//!
//! With start-first, a slot may then have both its old task and a new one. The old task works and the new version is in
//! doubt, so the new task goes. SwarmKit keeps both, and runs two versions if the new task recovers.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_proto::v1::{Service, Task};

use super::phase::UpdatePhase;
use crate::dirty::is_outdated;
use crate::moves::pair::Pair;
use crate::orchestrator::duplicates::prefers_original;
use crate::plan::Plan;
use crate::prepull::{self, Prepull};
use crate::restart::Restarts;
use crate::slot::SlotKey;
use crate::task::{created_at, is_runnable};

/// Gives up the tasks that an update has put beside others, unless the update in `phase` goes on with them.
pub(super) fn give_up(
    plan: &mut Plan,
    restarts: &mut Restarts,
    service: &Service,
    phase: UpdatePhase,
) {
    let mut slots: BTreeMap<SlotKey, Vec<Arc<Task>>> = BTreeMap::new();
    for task in plan.tables.tasks_by_service(&service.id).filter(|task| is_runnable(task)) {
        slots.entry(SlotKey::of(service, task)).or_default().push(task.clone());
    }
    for mut tasks in slots.into_values().filter(|tasks| tasks.len() > 1) {
        let has_one_version = tasks
            .array_windows()
            .all(|[previous, next]| previous.spec_version == next.spec_version);
        let goes_on =
            phase != UpdatePhase::Paused && tasks.iter().any(|task| !is_outdated(service, task));
        // Moves, prepulls and tasks that have returned settle by their own rules.
        if goes_on
            || Pair::among(&tasks).is_some()
            || Prepull::among(&plan.tables, &tasks).is_some()
            || (prefers_original(service) && has_one_version)
        {
            continue;
        }
        tasks.sort_by_key(|task| {
            let is_up = task.is_running();
            (Reverse(is_up), Reverse(is_outdated(service, task)), created_at(task))
        });
        for task in &tasks[1..] {
            restarts.forget(&task.id);
            prepull::cancel(plan, task);
        }
    }
}
