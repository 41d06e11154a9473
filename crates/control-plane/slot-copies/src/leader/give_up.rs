//! Checks a change of `swarm.volumes.give-up`. `events` acts on the label.

use std::collections::BTreeSet;

use swarm_proto::v1::{Annotations, Service, Task};
use swarm_store::{Object as _, Tables};
use swarm_task_rules::labels::volumes::{ANYWAY, GIVE_UP, given_up};

use super::record;

/// How many IDs the warning names.
const SHOWN_MAX: usize = 5;

/// Warns if a change adds an ID that names the data of none of the service's slots.
pub fn warning(tables: &Tables, service: &Service, new: &Annotations) -> Option<String> {
    let old_entries: BTreeSet<_> = given_up(service.annotations()).collect();
    let mut added = given_up(Some(new)).filter(|entry| !old_entries.contains(entry)).peekable();
    added.peek()?;

    let records = record::all(tables).filter(|data| record::is_of(&data.slot, service.name()));
    let copy_ids: BTreeSet<_> = records.map(|data| data.copy_id).collect();
    // Until a slot has a record, the ID of its task stands for its data.
    let is_unrecorded = |task: &Task| {
        task.service_id == service.id
            && record::get(tables, &record::slot_name(service.name(), task.slot)).is_none()
    };
    let names_data = |entry: &str| {
        let id = entry.trim_suffix(ANYWAY);
        copy_ids.contains(id) || tables.get::<Task>(id).is_some_and(|task| is_unrecorded(task))
    };
    let idle: Vec<_> = added.filter(|entry| !names_data(entry)).take(SHOWN_MAX).collect();
    (!idle.is_empty()).then(|| {
        format!(
            "label {GIVE_UP}: nothing is given up for {}, since no slot of this service has data with such an ID; \
             \"docker service ps --no-trunc {}\" shows the label in the error of a waiting task",
            idle.join(", "),
            service.name()
        )
    })
}
