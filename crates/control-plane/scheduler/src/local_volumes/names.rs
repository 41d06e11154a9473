//! The names of a task's local volumes.

use std::collections::BTreeSet;

use swarm_proto::v1::{ContainerSpec, Mount, Task};
use swarm_task_rules::labels::volumes::{has_lasting_name, local_mounts};
use swarm_template::{Context, expand_container};

/// Whether a task mounts a volume that outlives it.
pub(super) fn has_volumes(task: &Task) -> bool {
    task.spec.as_ref().is_some_and(|spec| local_mounts(spec).any(has_lasting_name))
}

/// The sorted names, with their templates expanded. Empty if that fails; the task's node then rejects the task.
pub(super) fn mounted(task: &Task) -> Vec<String> {
    let mounts = task.spec.iter().flat_map(|spec| local_mounts(spec));
    let mounts = mounts
        .filter(|mount| has_lasting_name(mount))
        .map(|mount| Mount { source: mount.source.clone(), ..Mount::default() });
    let mut container = ContainerSpec { mounts: mounts.collect(), ..ContainerSpec::default() };
    let service = task.service_annotations.clone().unwrap_or_default();
    let context = Context {
        service_id: task.service_id.clone(),
        service_name: service.name,
        service_labels: service.labels.into_iter().collect(),
        task_slot: task.slot.to_string(),
        ..Context::default()
    };
    if expand_container(&mut container, &context).is_err() {
        return Vec::new();
    }
    let names: BTreeSet<String> = container.mounts.into_iter().map(|mount| mount.source).collect();
    names.into_iter().filter(|name| !name.is_empty()).collect()
}
