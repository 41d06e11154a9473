//! Finds the task that a client means by the name or ID of a container.
//!
//! The ID of a task and the name of a service are not among these names. `docker inspect` asks for a container first,
//! and would show that instead of the task or the service.

use swarm_proto::v1::list_tasks_request::Filters;
use swarm_proto::v1::task_status::RuntimeStatus;
use swarm_proto::v1::{
    ListServicesRequest, ListTasksRequest, Task, TaskState, list_services_request,
};

use crate::control::Control;
use crate::error::{ApiError, Class};

/// The length of the IDs that `docker ps` shows. Shorter ones are too often meant as something else.
const SHORT_ID: usize = 12;

/// A name of a task's container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reference<'a> {
    /// The container's ID, or its beginning.
    Container(&'a str),
    /// `SERVICE.REST`. The rest is a slot or a node's ID, followed by the beginning of a task's ID if there are several.
    /// For a global service it may be a node's host name.
    Task { service: &'a str, rest: &'a str },
}

/// A task that has a container.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Found {
    pub(crate) task_id: String,
    pub(crate) node_id: String,
    pub(crate) container_id: String,
}

impl<'a> Reference<'a> {
    pub(crate) fn parse(text: &'a str) -> Option<Self> {
        match text.split_once('.') {
            Some(("", _) | (_, "")) => None,
            Some((service, rest)) => Some(Self::Task { service, rest }),
            None => is_container_id(text).then_some(Self::Container(text)),
        }
    }

    pub(crate) async fn find(self, control: &Control) -> Result<Option<Found>, ApiError> {
        match self {
            Self::Container(prefix) => {
                let filters =
                    Filters { container_id_prefix: prefix.to_owned(), ..Filters::default() };
                by_container(&tasks(control, filters).await?, prefix)
            }
            Self::Task { service, rest } => by_name(control, service, rest).await,
        }
    }
}

pub(crate) fn is_container_id(text: &str) -> bool {
    let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    (SHORT_ID..=64).contains(&text.len()) && text.bytes().all(is_digit)
}

async fn tasks(control: &Control, filters: Filters) -> Result<Vec<Task>, ApiError> {
    Ok(control.list_tasks(ListTasksRequest { filters: Some(filters) }).await?.tasks)
}

async fn by_name(control: &Control, service: &str, rest: &str) -> Result<Option<Found>, ApiError> {
    let names = vec![service.to_owned()];
    let filters = Some(list_services_request::Filters { names, ..Default::default() });
    let services = control.list_services(ListServicesRequest { filters }).await?.services;
    let Some(service) = services.into_iter().next() else { return Ok(None) };
    let tasks =
        tasks(control, Filters { service_ids: vec![service.id], ..Filters::default() }).await?;
    let found = in_slot(&tasks, rest);
    // A number is a slot, even if it is the beginning of a node's ID.
    if found.is_some() || rest.parse::<u64>().is_ok() || tasks.iter().all(|task| task.slot != 0) {
        return Ok(found);
    }
    match control.find_node(rest).await {
        Ok(node) => Ok(in_slot(&tasks, &node.id)),
        Err(error) if error.class == Class::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// A stock leader ignores the filter. And nodes report the IDs, so one of them may claim the container of another.
fn by_container(tasks: &[Task], prefix: &str) -> Result<Option<Found>, ApiError> {
    let mut matches =
        tasks.iter().filter_map(found).filter(|it| it.container_id.starts_with(prefix));
    match (matches.next(), matches.next()) {
        (only, None) => Ok(only),
        _ => Err(ApiError::invalid(format!("multiple IDs found with provided prefix: {prefix}"))),
    }
}

/// The task of a slot that runs and should run. Without one, it is the newest that has a container.
fn in_slot(tasks: &[Task], rest: &str) -> Option<Found> {
    let (slot, id) = rest.split_once('.').unwrap_or((rest, ""));
    let is_named = |task: &&Task| match task.slot {
        // The slots of a job begin at 0.
        0 => task.node_id == slot || (slot == "0" && task.job_iteration.is_some()),
        number => slot.parse() == Ok(number),
    };
    let rank = |task: &&Task| {
        let is_running = task.is_running();
        let created = task.meta.as_ref().and_then(|meta| meta.created_at);
        (
            is_running && task.desired_state() <= TaskState::Complete,
            created.map(|at| (at.seconds, at.nanos)),
        )
    };
    let named = tasks.iter().filter(is_named).filter(|task| task.id.starts_with(id));
    named.filter(|task| found(task).is_some()).max_by_key(rank).and_then(found)
}

fn found(task: &Task) -> Option<Found> {
    let RuntimeStatus::Container(container) = task.status.as_ref()?.runtime_status.as_ref()?;
    // A container that is only attached to an overlay network has a task too, but belongs to its node.
    (!task.service_id.is_empty() && is_container_id(&container.container_id)).then(|| Found {
        task_id: task.id.clone(),
        node_id: task.node_id.clone(),
        container_id: container.container_id.clone(),
    })
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{ContainerStatus, Meta, TaskStatus};

    use super::*;

    fn task(id: &str, slot: u64, created: i64, state: TaskState, container_id: &str) -> Task {
        let container = ContainerStatus { container_id: container_id.into(), ..Default::default() };
        let runtime_status = Some(RuntimeStatus::Container(container));
        let created_at = Some(prost_types::Timestamp { seconds: created, nanos: 0 });
        Task {
            id: id.into(),
            service_id: "web".into(),
            node_id: "node".into(),
            slot,
            meta: Some(Meta { created_at, ..Meta::default() }),
            desired_state: state.into(),
            status: Some(TaskStatus { state: state.into(), runtime_status, ..Default::default() }),
            ..Task::default()
        }
    }

    #[test]
    fn ids_of_tasks_and_names_of_services_are_no_references() {
        for text in ["web", "05j72nh9upkdvk1dentpm04x4", "abc123", "web.", ".1"] {
            assert_eq!(Reference::parse(text), None, "{text}");
        }
    }

    #[test]
    fn prefers_the_running_task_of_a_slot() {
        let id = "a".repeat(64);
        let tasks = [
            task("old", 1, 1, TaskState::Running, &id),
            task("new", 1, 2, TaskState::Failed, &id),
            task("first", 2, 1, TaskState::Failed, &id),
            task("second", 2, 2, TaskState::Failed, &id),
            task("waiting", 2, 3, TaskState::Ready, ""),
            task("global", 0, 1, TaskState::Running, &id),
            task("forged", 3, 1, TaskState::Running, "../../images/aaaa"),
        ];
        for (rest, expect) in [
            ("1", Some("old")),
            ("1.ne", Some("new")),
            ("2", Some("second")),
            ("node", Some("global")),
            ("2.old", None),
            ("3", None),
            ("0", None),
        ] {
            assert_eq!(in_slot(&tasks, rest).map(|it| it.task_id).as_deref(), expect, "{rest}");
        }
        let job = Task { job_iteration: Some(Default::default()), ..tasks[5].clone() };
        assert!(in_slot(&[job], "0").is_some());
        assert!(by_container(&tasks, &id).is_err(), "several tasks claim it");
        assert_eq!(by_container(&tasks, &"b".repeat(12)), Ok(None));
    }
}
