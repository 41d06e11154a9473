//! Counts the desired and running tasks of services, so that clients don't have to list all tasks.

use std::collections::HashMap;

use swarm_proto::v1::list_service_statuses_response::ServiceStatus;
use swarm_proto::v1::node_status::State;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::{
    ListServiceStatusesRequest, ListServiceStatusesResponse, Node, Service, Task, TaskState,
};
use swarm_store::Tables;

use super::Control;
use crate::failure::Failure;

/// If at least one in this many services is requested, a scan of all tasks in order is faster than looking up the tasks
/// of each service.
const SCAN_RATIO: usize = 8;

pub(super) fn list(
    control: &Control,
    request: ListServiceStatusesRequest,
) -> Result<ListServiceStatusesResponse, Failure> {
    Ok(ListServiceStatusesResponse { statuses: statuses(&control.store.view(), request.services) })
}

/// The counts of each of these services. A removed service may still have tasks, but its desired count is 0.
fn statuses(tables: &Tables, services: Vec<String>) -> Vec<ServiceStatus> {
    let mut counts: HashMap<&str, Counts> =
        services.iter().map(|id| (id.as_str(), Counts::new(tables, id))).collect();
    let mut nodes = NodeStates { tables, are_up: HashMap::new() };
    if counts.len().saturating_mul(SCAN_RATIO) >= tables.len::<Service>() {
        for task in tables.iter::<Task>() {
            if let Some(counts) = counts.get_mut(task.service_id.as_str()) {
                counts.add(task, &mut nodes);
            }
        }
    } else {
        for (id, counts) in &mut counts {
            tables.tasks_by_service(id).for_each(|task| counts.add(task, &mut nodes));
        }
    }
    let status = |service_id: &String| ServiceStatus {
        service_id: service_id.clone(),
        ..counts.get(service_id.as_str()).map_or_default(|counts| counts.status.clone())
    };
    services.iter().map(status).collect()
}

/// The counts of one service so far.
struct Counts {
    /// For a job, the iteration whose tasks count.
    iteration: Option<u64>,
    is_global: bool,
    status: ServiceStatus,
}

impl Counts {
    fn new(tables: &Tables, service_id: &str) -> Self {
        let service = tables.get::<Service>(service_id);
        let mode = service.and_then(|service| service.mode());
        let job = service.and_then(|service| service.job_status.as_ref());
        Self {
            iteration: job.map(|job| job.job_iteration.unwrap_or_default().index),
            is_global: matches!(mode, Some(Mode::Global(_) | Mode::GlobalJob(_))),
            status: ServiceStatus { desired_tasks: desired(mode), ..ServiceStatus::default() },
        }
    }

    fn add<'t>(&mut self, task: &'t Task, nodes: &mut NodeStates<'t>) {
        if self.iteration.is_some_and(|iteration| !is_of_iteration(task, iteration)) {
            return;
        }
        let running = is_reported_running(task) && nodes.can_trust(task);
        let state = task.state();
        let is_complete = state == TaskState::Complete;
        self.status.running_tasks += u64::from(running);
        self.status.completed_tasks += u64::from(self.iteration.is_some() && is_complete);
        if self.is_global {
            self.status.desired_tasks += u64::from(match task.desired_state() {
                TaskState::Running => true,
                TaskState::Complete => !is_complete,
                _ => false,
            });
        }
    }
}

/// The count in the spec. For a global service, the tasks are counted instead.
fn desired(mode: Option<&Mode>) -> u64 {
    match mode {
        Some(Mode::Replicated(mode)) => mode.replicas,
        Some(Mode::ReplicatedJob(mode)) => mode.max_concurrent,
        _ => 0,
    }
}

fn is_of_iteration(task: &Task, iteration: u64) -> bool {
    task.job_iteration.as_ref().is_some_and(|job_iteration| job_iteration.index == iteration)
}

fn is_reported_running(task: &Task) -> bool {
    task.is_running()
}

/// Whether nodes are up, with a cache.
struct NodeStates<'t> {
    tables: &'t Tables,
    are_up: HashMap<&'t str, bool>,
}

impl<'t> NodeStates<'t> {
    /// Whether the status of this task can be trusted. If its node is down or removed, the last report is outdated.
    /// SwarmKit counts such tasks and shows more replicas than there are.
    fn can_trust(&mut self, task: &'t Task) -> bool {
        *self.are_up.entry(&task.node_id).or_insert_with(|| {
            let node = self.tables.get::<Node>(&task.node_id).and_then(|node| node.status.as_ref());
            node.is_some_and(|status| status.state() != State::Down)
        })
    }
}
