//! The names of a task's local volumes.

use std::collections::BTreeMap;

use swarm_proto::v1::{Annotations, ContainerSpec, Mount, Service, Task, TaskSpec};
use swarm_task_rules::labels::volumes::{has_lasting_name, local_mounts};
use swarm_template::{Context, expand_container};

/// Whether a task mounts a volume that outlives it.
pub(super) fn has_volumes(task: &Task) -> bool {
    task.spec.as_ref().is_some_and(|spec| local_mounts(spec).any(has_lasting_name))
}

/// The sorted names, with their templates expanded. Empty if that fails; the task's node then rejects the task.
pub(super) fn mounted(task: &Task) -> Vec<String> {
    let mounts = expanded(
        &task.service_id,
        task.service_annotations.as_ref(),
        task.spec.as_deref(),
        task.slot,
    );
    mounts.into_iter().map(|mount| mount.source).collect()
}

/// The mounts that a new task of a slot would have, one for each name.
pub(super) fn mounts_of_slot(service: &Service, slot: u64) -> Vec<Mount> {
    expanded(&service.id, service.annotations(), service.task_spec(), slot)
}

fn expanded(
    service_id: &str,
    service: Option<&Annotations>,
    spec: Option<&TaskSpec>,
    slot: u64,
) -> Vec<Mount> {
    let mounts = spec.into_iter().flat_map(local_mounts).filter(|mount| has_lasting_name(mount));
    // A template in another field may need the node, which is not known yet.
    let names =
        mounts.clone().map(|mount| Mount { source: mount.source.clone(), ..Mount::default() });
    let mut container = ContainerSpec { mounts: names.collect(), ..ContainerSpec::default() };
    let service = service.cloned().unwrap_or_default();
    let context = Context {
        service_id: service_id.to_owned(),
        service_name: service.name,
        service_labels: service.labels.into_iter().collect(),
        task_slot: slot.to_string(),
        ..Context::default()
    };
    if expand_container(&mut container, &context).is_err() {
        return Vec::new();
    }
    let named = container.mounts.into_iter().map(|mount| mount.source).zip(mounts);
    let by_name: BTreeMap<_, _> = named.filter(|(name, _)| !name.is_empty()).collect();
    by_name.into_iter().map(|(source, mount)| Mount { source, ..mount.clone() }).collect()
}
