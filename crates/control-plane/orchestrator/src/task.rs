//! Properties of single tasks and nodes, and the creation of tasks.

use std::time::SystemTime;

use swarm_proto::ReasonKind;
use swarm_proto::timestamp::{from_system_time, to_system_time};
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::{
    Cluster, Driver, Endpoint, Node, Service, ServiceSpec, Task, TaskState, TaskStatus,
};
use swarm_scheduler::disk;
use swarm_store::Tables;
use swarm_task_rules::reason;

use crate::slot::SlotKey;

/// Whether a task should run, now or after a delay.
pub(crate) fn is_runnable(task: &Task) -> bool {
    task.desired_state() <= TaskState::Running
}

/// Whether a task of a service or a job should still run; tasks of jobs run to completion.
pub(crate) fn is_wanted(task: &Task) -> bool {
    !task.service_id.is_empty() && task.desired_state() <= TaskState::Complete
}

/// Whether a task runs, should run, and can take traffic.
pub(crate) fn is_serving(task: &Task) -> bool {
    let is_up = |status: &TaskStatus| {
        status.state() == TaskState::Running && !status.is_unready && !status.is_withdrawn
    };
    is_runnable(task) && task.status.as_ref().is_some_and(is_up)
}

/// Whether a task's container has been started. With a health check, the state RUNNING comes much later.
pub(crate) fn has_started(task: &Task) -> bool {
    task.state() >= TaskState::Starting
}

/// The desired state of a task that should run: COMPLETE for the task of a job, and RUNNING for all others.
pub(crate) fn running_state(task: &Task) -> TaskState {
    if task.job_iteration.is_some() { TaskState::Complete } else { TaskState::Running }
}

/// Whether a task exited with the status 0.
pub(crate) fn is_complete(task: &Task) -> bool {
    task.state() == TaskState::Complete
}

/// Whether a task belongs to a job and has completed.
pub(crate) fn has_completed_job(task: &Task) -> bool {
    task.job_iteration.is_some() && is_complete(task)
}

/// Whether a task exited or could not be started, and neither the managers nor its machine caused that.
pub(crate) fn has_ended_by_itself(task: &Task) -> bool {
    task.status.as_ref().is_some_and(|status| {
        matches!(status.state(), TaskState::Complete | TaskState::Failed | TaskState::Rejected)
            && reason::of_status(status) != Some(ReasonKind::Interrupted)
    })
}

/// Whether a task was given up together with its node.
pub(crate) fn is_orphaned(task: &Task) -> bool {
    task.state() == TaskState::Orphaned
}

/// Whether a task doesn't run and never will again.
pub(crate) fn is_stopped(task: &Task) -> bool {
    task.has_ended()
        || (task.state() < TaskState::Assigned && task.desired_state() > TaskState::Complete)
}

/// Whether a node cannot keep its tasks: it is down or drained.
pub(crate) fn is_invalid(node: &Node) -> bool {
    node.is_down() || node.availability() == Availability::Drain
}

/// Whether a node is drained, and still up.
pub(crate) fn is_draining(node: &Node) -> bool {
    node.availability() == Availability::Drain && !node.is_down()
}

/// When a task's status was set. Prefers the manager's time to the agent's, whose clock may be wrong.
pub(crate) fn status_time(task: &Task) -> (i64, i32) {
    let status = task.status.as_ref();
    let time = status.and_then(|status| status.applied_at.as_ref().or(status.timestamp.as_ref()));
    time.map_or((i64::MIN, 0), |time| (time.seconds, time.nanos))
}

/// When a task's status was set, if known.
pub(crate) fn ended_at(task: &Task) -> Option<SystemTime> {
    let status = task.status.as_ref()?;
    status.applied_at.as_ref().or(status.timestamp.as_ref()).map(to_system_time)
}

/// When a task's status was set, or else long ago.
pub(crate) fn status_at(task: &Task) -> SystemTime {
    ended_at(task).unwrap_or(SystemTime::UNIX_EPOCH)
}

pub(crate) fn created_at(task: &Task) -> SystemTime {
    let created = task.meta.as_ref().and_then(|meta| meta.created_at.as_ref());
    created.map_or(SystemTime::UNIX_EPOCH, to_system_time)
}

/// A new task of `service` for `slot`, with desired state RUNNING.
pub(crate) fn new_task(
    id: String,
    now: SystemTime,
    cluster: Option<&Cluster>,
    service: &Service,
    slot: &SlotKey,
) -> Task {
    let default = ServiceSpec::default();
    let spec = service.spec.as_ref().unwrap_or(&default);
    Task {
        id,
        service_id: service.id.clone(),
        slot: slot.number,
        node_id: slot.node_id.to_string(),
        spec: spec.task.clone(),
        spec_version: service.spec_version,
        service_annotations: spec.annotations.clone(),
        status: Some(TaskStatus {
            state: TaskState::New.into(),
            timestamp: Some(from_system_time(now)),
            message: "created".to_owned(),
            ..TaskStatus::default()
        }),
        desired_state: TaskState::Running.into(),
        endpoint: Some(Endpoint { spec: spec.endpoint.clone(), ..Endpoint::default() }),
        log_driver: log_driver(cluster, spec).map(Box::new),
        ..Task::default()
    }
}

/// The task's own log driver, or else the cluster's default.
fn log_driver(cluster: Option<&Cluster>, spec: &ServiceSpec) -> Option<Driver> {
    let own = spec.task.as_ref().and_then(|task| task.log_driver.as_ref());
    let default = || cluster?.spec.as_ref()?.task_defaults.as_ref()?.log_driver.as_ref();
    own.or_else(default).cloned()
}

/// Whether the disk of a task's node is full.
pub(crate) fn is_on_full_node(tables: &Tables, task: &Task) -> bool {
    tables.get::<Node>(&task.node_id).is_some_and(|node| disk::is_full(node))
}
