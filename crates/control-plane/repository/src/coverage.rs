//! Decides which services and builds are backed up.

use std::collections::{BTreeMap, BTreeSet};

use swarm_proto::releases::release::State;
use swarm_proto::stack::STACK_LABEL;
use swarm_proto::v1::Service;
use swarm_store::{Object as _, Tables, releases};
use swarm_task_rules::labels::VolumePolicy;
use swarm_task_rules::labels::repository::{Wish, is_job};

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

/// The IDs of the images that services run, and that no registry has.
pub(crate) fn builds(tables: &Tables) -> BTreeSet<&str> {
    // The repository's own image must be at hand before anything can be restored.
    let services = tables.iter::<Service>().filter(|it| !is_job(it.annotations()));
    let containers = services.filter_map(|it| crate::jobs::container(it.task_spec()));
    containers.filter_map(|it| Some(it.local_image.as_ref()?.id.as_str())).collect()
}
