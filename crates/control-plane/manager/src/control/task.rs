//! Tasks: read and remove. Only the orchestrator creates them.

use std::collections::HashSet;

use swarm_orchestrator::is_dirty;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::task_status::RuntimeStatus;
use swarm_proto::v1::{
    GetTaskRequest, GetTaskResponse, ListTasksRequest, ListTasksResponse, Node, RemoveTaskRequest,
    RemoveTaskResponse, Service, Task, TaskSpec, list_tasks_request::Filters,
};
use swarm_store::{Error, Tables};

use super::selection::{contains, contains_number, contains_prefix, match_labels};
use super::{Control, not_found, required};
use crate::failure::Failure;

pub(super) fn get(control: &Control, request: GetTaskRequest) -> Result<GetTaskResponse, Failure> {
    let id = required(&request.task_id)?;
    let tables = control.store.view();
    let task = tables.get::<Task>(id).ok_or_else(|| not_found("task", id))?;
    Ok(GetTaskResponse { task: Some(Task::clone(task)) })
}

pub(super) fn list(
    control: &Control,
    request: ListTasksRequest,
) -> Result<ListTasksResponse, Failure> {
    let tables = control.store.view();
    let mut filters = request.filters.unwrap_or_default();
    remove_repeats(&mut filters.service_ids);
    remove_repeats(&mut filters.node_ids);
    let admit = |task: &&std::sync::Arc<Task>| admits(&tables, &filters, task);
    // In the two most common cases an index avoids a scan of all tasks.
    let tasks = if !filters.service_ids.is_empty() {
        let of_services = filters.service_ids.iter().flat_map(|id| tables.tasks_by_service(id));
        of_services.filter(admit).map(|task| Task::clone(task)).collect()
    } else if !filters.node_ids.is_empty() {
        let of_nodes = filters.node_ids.iter().flat_map(|id| tables.tasks_by_node(id));
        of_nodes.filter(admit).map(|task| Task::clone(task)).collect()
    } else {
        tables.iter::<Task>().filter(admit).map(|task| Task::clone(task)).collect()
    };
    Ok(ListTasksResponse { tasks })
}

pub(super) async fn remove(
    control: &Control,
    request: RemoveTaskRequest,
) -> Result<RemoveTaskResponse, Failure> {
    let id = required(&request.task_id)?;
    let removed =
        control.store.transact_for_client(|transaction| transaction.delete::<Task>(id)).await;
    match removed {
        Err(Error::NotFound { .. }) => Err(not_found("task", id).into()),
        other => Ok(other.map(|()| RemoveTaskResponse {})?),
    }
}

/// A client may name the same object twice, such as by its name and by its ID.
fn remove_repeats(ids: &mut Vec<String>) {
    let mut seen = HashSet::new();
    ids.retain(|id| seen.insert(id.clone()));
}

fn admits(tables: &Tables, filters: &Filters, task: &Task) -> bool {
    let labels = task.service_annotations.as_ref().map(|annotations| &annotations.labels);
    has_container(task, &filters.container_id_prefix)
        && has_name(task, filters)
        && contains_prefix(&filters.id_prefixes, &task.id)
        && match_labels(labels, &filters.labels)
        && contains(&filters.service_ids, &task.service_id)
        && contains(&filters.node_ids, &task.node_id)
        && is_of_runtime(task.spec.as_deref(), &filters.runtimes)
        && contains_number(&filters.desired_states, task.desired_state)
        && (!filters.up_to_date || is_up_to_date(tables, task))
        && !is_leftover(tables, task)
        && !swarm_scheduler::is_probe(task)
}

/// Whether the task has ended and its service is gone, so that it is about to be deleted. `docker stack rm
/// --detach=false` counts how often it sees such tasks, and never returns if they disappear at the wrong count.
fn is_leftover(tables: &Tables, task: &Task) -> bool {
    task.has_ended()
        && !task.service_id.is_empty()
        && tables.get::<Service>(&task.service_id).is_none()
}

fn has_name(task: &Task, filters: &Filters) -> bool {
    if filters.names.is_empty() && filters.name_prefixes.is_empty() {
        return true;
    }
    let name = name(task);
    contains(&filters.names, &name) && contains_prefix(&filters.name_prefixes, &name)
}

fn has_container(task: &Task, id_prefix: &str) -> bool {
    let status = task.status.as_ref().and_then(|status| status.runtime_status.as_ref());
    let id = status.map_or("", |RuntimeStatus::Container(container)| &container.container_id);
    id.starts_with(id_prefix)
}

/// The task's name: its own, or one built from the service, the slot (the node for a global service) and the ID.
fn name(task: &Task) -> String {
    let own = task.annotations.as_ref().map_or("", |annotations| annotations.name.as_str());
    if !own.is_empty() {
        return own.to_owned();
    }
    let service = task.service_annotations.as_ref().map_or("", |annotations| &annotations.name);
    match task.slot {
        0 => format!("{service}.{}.{}", task.node_id, task.id),
        slot => format!("{service}.{slot}.{}", task.id),
    }
}

/// Whether the task spec's runtime is one of the wanted ones.
pub(super) fn is_of_runtime(spec: Option<&TaskSpec>, wanted: &[String]) -> bool {
    if wanted.is_empty() {
        return true;
    }
    match spec.and_then(|spec| spec.runtime.as_ref()) {
        Some(Runtime::Container(_)) => contains(wanted, "container"),
        Some(Runtime::Attachment(_)) => contains(wanted, "attachment"),
        Some(Runtime::Generic(generic)) => contains(wanted, &generic.kind.to_lowercase()),
        None => false,
    }
}

/// Whether the task matches its service's current spec, so that no update would replace it.
fn is_up_to_date(tables: &Tables, task: &Task) -> bool {
    let node = tables.get::<Node>(&task.node_id);
    let service = tables.get::<Service>(&task.service_id);
    service.is_some_and(|service| !is_dirty(service, task, node.map(|node| &**node)))
}
