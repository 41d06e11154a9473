//! Checks a change of `swarm.volumes.give-up`. `events` acts on the label.

use swarm_proto::v1::{Annotations, Service, Task};
use swarm_store::{Object as _, Tables};
use swarm_task_rules::labels::volumes::{ANYWAY, GIVE_UP, given_up};

use super::record;

/// Warns if a change adds an ID that names the data of none of the service's slots.
pub fn warning(tables: &Tables, service: &Service, new: &Annotations) -> Option<String> {
    let is_added = |entry: &&str| given_up(service.annotations()).all(|known| known != *entry);
    let names_data = |id: &str| {
        let is_own = |slot: &str| record::is_of(slot, service.name());
        // Until a slot has a record, the ID of its task stands for its data.
        let is_unrecorded = |task: &Task| {
            task.service_id == service.id
                && record::get(tables, &record::slot_name(service.name(), task.slot)).is_none()
        };
        record::all(tables).any(|data| data.copy_id == id && is_own(&data.slot))
            || tables.get::<Task>(id).is_some_and(|task| is_unrecorded(task))
    };
    let idle: Vec<_> = given_up(Some(new))
        .filter(is_added)
        .filter(|entry| !names_data(entry.strip_suffix(ANYWAY).unwrap_or(entry)))
        .collect();
    (!idle.is_empty()).then(|| format!(
        "label {GIVE_UP}: nothing is given up for {}, since no slot of this service has data with such an ID; \
         \"docker service ps --no-trunc {}\" shows the label in the error of a waiting task",
        idle.join(", "),
        service.name()
    ))
}
