//! Decides which services and builds are backed up, and which need a backup before their schedule.

use std::collections::{BTreeMap, BTreeSet};

use swarm_proto::releases::release::State;
use swarm_proto::stack::STACK_LABEL;
use swarm_proto::timestamp::{to_system_time, unix_ms};
use swarm_proto::v1::{Service, SlotData, Task};
use swarm_slot_copies::leader;
use swarm_store::{Object as _, Tables, releases};
use swarm_task_rules::labels::VolumePolicy;
use swarm_task_rules::labels::repository::{Wish, is_job};

/// A backup pauses its service, which should first have started on its new data.
const SETTLE_MS: i64 = 60_000;

/// A service that is backed up.
pub(crate) struct Covered<'a> {
    pub(crate) service: &'a Service,
    /// Its own schedule.
    pub(crate) schedule: Option<&'a str>,
    /// Its stack is being deployed. A first backup would pause it while it creates its files.
    pub(crate) is_changing: bool,
}

/// The services of releases that have data, and those that ask for backups, by name.
pub(crate) fn covered(tables: &Tables) -> Vec<Covered<'_>> {
    let mut last_states = BTreeMap::new();
    let mut all = Vec::new();
    for service in tables.iter::<Service>().filter(|it| it.job_status.is_none()) {
        let Some(annotations) = service.annotations() else { continue };
        let wish = Wish::of(&annotations.labels);
        let has_data = VolumePolicy::of(Some(annotations)).is_some();
        if wish == Some(Wish::Off) || (wish.is_none() && !has_data) {
            continue;
        }
        let state = annotations.labels.get(STACK_LABEL).and_then(|stack| {
            *last_states
                .entry(stack)
                .or_insert_with(|| releases::of_stack(tables, stack).last().map(|it| it.state()))
        });
        let schedule = match wish {
            None if state.is_none() => continue,
            Some(Wish::Schedule(schedule)) => Some(schedule),
            _ => None,
        };
        all.push(Covered { service, schedule, is_changing: state == Some(State::Running) });
    }
    all.sort_by_key(|it| it.service.name());
    all
}

/// Whether a slot has got other data since the job's last run. Its newest backup is then of data that a user has rejected.
pub(crate) fn has_missed_a_switch(tables: &Tables, job: &Service, now_ms: i64) -> bool {
    let iteration = job.job_status.as_ref().and_then(|it| it.job_iteration);
    let tasks = || tables.tasks_by_service(&job.id).filter(|it| it.job_iteration == iteration);
    let is_outdated = |task: &Task| {
        let saved = task.local_volumes.as_ref().and_then(|order| order.data.as_ref());
        task.has_ended() && saved.is_some_and(|saved| has_switched(tables, saved, now_ms))
    };
    // A task that repeats a failed one gets the new data by itself.
    tasks().any(|task| tasks().filter(|it| it.slot == task.slot).all(|it| is_outdated(it)))
}

fn has_switched(tables: &Tables, saved: &SlotData, now_ms: i64) -> bool {
    let Some(resource) = leader::slot_resource(tables, &saved.slot) else { return false };
    let changed_at = resource.meta.as_ref().and_then(|it| it.updated_at.as_ref());
    let changed_ms = changed_at.map_or(0, |at| unix_ms(to_system_time(at)));
    (now_ms - changed_ms).abs() >= SETTLE_MS
        && leader::read(resource)
            .is_some_and(|data| data.is_marked && data.unbroken_since > saved.unbroken_since)
}

/// The IDs of the images that services run, and that no registry has.
pub(crate) fn builds(tables: &Tables) -> BTreeSet<&str> {
    // The repository's own image must be at hand before anything can be restored.
    let services = tables.iter::<Service>().filter(|it| !is_job(it.annotations()));
    let containers = services.filter_map(|it| crate::jobs::container(it.task_spec()));
    containers.filter_map(|it| Some(it.local_image.as_ref()?.id.as_str())).collect()
}
