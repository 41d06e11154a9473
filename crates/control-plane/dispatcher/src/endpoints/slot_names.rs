//! The host names of a service's slots. Nodes answer for them even while no task has them, so that the members of a
//! cluster never wait for an upstream server when one of them is lost.

use std::collections::BTreeSet;

use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::{Node, Service, Task, TaskState};
use swarm_store::Tables;
use swarm_task_rules::labels::hostname::{self, HOSTNAME};
use swarm_template::Context;

use crate::config::DNS_NAME_BYTES_MAX;

/// Clusters whose members call each other by name are far smaller. Every change of a name sends all of them again.
const SLOTS_MAX: usize = 256;

/// The service, the slot and the node of a task that is wanted and has a chosen host name.
pub(super) fn seat(task: &Task) -> Option<(&str, u64, &str)> {
    let has_label = task.service_annotations.as_ref()?.labels.contains_key(HOSTNAME);
    let has_name = has_label || !task.container()?.hostname.is_empty();
    let is_wanted = task.desired_state() <= TaskState::Running;
    (has_name && is_wanted).then_some((&task.service_id, task.slot, &task.node_id))
}

/// The names of the wanted tasks, and of the numbered slots, which may have none.
pub(super) fn of(tables: &Tables, service: &Service) -> BTreeSet<String> {
    let Some(spec) = &service.spec else { return BTreeSet::new() };
    let mut model = Task {
        service_id: service.id.clone(),
        service_annotations: spec.annotations.clone(),
        spec: spec.task.clone(),
        ..Task::default()
    };
    if seat(&model).is_none() {
        return BTreeSet::new();
    }
    let replicas = match &spec.mode {
        Some(Mode::Replicated(mode)) => mode.replicas,
        _ => 0,
    };
    let numbered = (1..=replicas).take(SLOTS_MAX).filter_map(|slot| {
        model.slot = slot;
        name_of(&model, None)
    });
    let mut names: BTreeSet<_> = numbered.collect();
    let wanted = tables.tasks_by_service(&service.id).filter(|task| seat(task).is_some());
    let wanted: Vec<_> = wanted.take(SLOTS_MAX + 1).collect();
    if wanted.len() <= SLOTS_MAX {
        let node = |task: &Task| tables.get::<Node>(&task.node_id).map(|node| &**node);
        names.extend(wanted.into_iter().filter_map(|task| name_of(task, node(task))));
    }
    names
}

/// The host name that the task's node gives it, unless that name ends with the task.
fn name_of(task: &Task, node: Option<&Node>) -> Option<String> {
    let template = &task.container()?.hostname;
    if template.is_empty() {
        return hostname::of(task);
    }
    let mut unknown = [".Task.ID", ".Task.Name", ".Node.Platform"]
        .into_iter()
        .chain(node.is_none().then_some(".Node"));
    if unknown.any(|field| template.contains(field)) {
        return None;
    }
    let service = task.service_annotations.as_ref()?;
    let context = Context {
        service_id: task.service_id.clone(),
        service_name: service.name.clone(),
        service_labels: service.labels.clone().into_iter().collect(),
        node_id: task.node_id.clone(),
        node_hostname: node.map_or("", Node::hostname).to_owned(),
        task_slot: if task.slot == 0 { task.node_id.clone() } else { task.slot.to_string() },
        ..Context::default()
    };
    context.expand(template).ok().filter(|name| (1..=DNS_NAME_BYTES_MAX).contains(&name.len()))
}
