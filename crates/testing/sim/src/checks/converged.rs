//! Checks after the faults: every service runs as specified, and all managers have the same state.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::port_config::PublishMode;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::{Node, Service, Task, TaskState, node_status};
use swarm_store::Tables;

use super::ports::published;
use super::{cron, moves, scaling, versions};

/// How long a leader may take to start a job after its tick when there are no faults.
const TICK_MAX: Duration = Duration::from_secs(1);

/// The first problem found; `None` if all services run as specified. `containers` are the running tasks on each live
/// worker, by node ID. `now` is the time on the leader's clock.
pub(crate) fn unconverged(
    tables: &Tables,
    now: SystemTime,
    containers: &BTreeMap<String, BTreeSet<String>>,
) -> Option<String> {
    let live: BTreeSet<&str> =
        tables.iter::<Node>().filter(|node| is_ready(node)).map(|node| node.id.as_str()).collect();
    let mut expected: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for service in tables.iter::<Service>() {
        if let Some(tick) = cron::overdue(service, now - TICK_MAX) {
            return Some(format!("the tick of {tick:?} was missed: {}", describe(tables, service)));
        }
        if scaling::is_overloaded(service) {
            return Some(format!("too few replicas for the load: {}", describe(tables, service)));
        }
        // Its tasks start and end all the time.
        if cron::is_scheduled(service) {
            continue;
        }
        let tasks: Vec<&Task> = tables
            .tasks_by_service(&service.id)
            .map(|task| &**task)
            .filter(|task| runs(task) && live.contains(task.node_id.as_str()))
            .collect();
        if let Some(problem) = incomplete(tables, service) {
            return Some(problem);
        }
        let expected_count = replicas(service, active(tables));
        if tasks.len() != expected_count {
            let has = tasks.len();
            return Some(format!(
                "{has} of {expected_count} replicas run: {}",
                describe(tables, service)
            ));
        }
        if let Some(old) = tasks.iter().find(|task| !is_current(service, task)) {
            return Some(format!(
                "task {} does not match its service: {}",
                old.id,
                describe(tables, service)
            ));
        }
        if let Some(unevenness) = moves::unevenness(tables, service).filter(|it| *it > 1) {
            let details = describe(tables, service);
            return Some(format!("nodes differ by {unevenness} tasks of a service: {details}"));
        }
        for task in tasks {
            expected.entry(&task.node_id).or_default().insert(&task.id);
        }
    }
    for (node, running) in containers {
        let running = running.iter().map(String::as_str);
        let running: BTreeSet<&str> = running.filter(|id| !is_of_schedule(tables, id)).collect();
        let wanted = expected.remove(node.as_str()).unwrap_or_default();
        if running != wanted {
            let surplus: Vec<_> = running.difference(&wanted).collect();
            let missing: Vec<_> = wanted.difference(&running).collect();
            return Some(format!("{node} runs unexpected tasks {surplus:?} and lacks {missing:?}"));
        }
    }
    expected
        .keys()
        .next()
        .map(|node| format!("tasks are assigned to {node}, which is down"))
        .or_else(|| versions::leaked(tables))
}

fn is_of_schedule(tables: &Tables, task: &str) -> bool {
    let task = tables.get::<Task>(task);
    let service = task.and_then(|task| tables.get::<Service>(&task.service_id));
    service.is_some_and(|service| cron::is_scheduled(service))
}

/// The missing completions of a job.
fn incomplete(tables: &Tables, service: &Service) -> Option<String> {
    let expected_count = match service.mode()? {
        Mode::ReplicatedJob(job) => job.total_completions,
        Mode::GlobalJob(_) => active(tables) as u64,
        _ => return None,
    };
    let newest = service.job_status.as_ref().and_then(|status| status.job_iteration);
    let complete =
        |task: &Task| task.job_iteration == newest && task.state() == TaskState::Complete;
    // A slot may complete twice if its task was given up and replaced.
    let tasks = tables.tasks_by_service(&service.id).filter(|task| complete(task));
    let is_global = matches!(service.mode()?, Mode::GlobalJob(_));
    let slot = |task: &std::sync::Arc<Task>| {
        if is_global { task.node_id.clone() } else { task.slot.to_string() }
    };
    let has = tasks.map(slot).collect::<BTreeSet<String>>().len() as u64;
    (has != expected_count)
        .then(|| format!("{has} of {expected_count} completions: {}", describe(tables, service)))
}

/// Describes a service and its tasks, to help find the cause.
fn describe(tables: &Tables, service: &Service) -> String {
    let name = service.annotations().map(|of| &of.name);
    let tasks = tables.tasks_by_service(&service.id).map(|task| {
        let state = task.state();
        format!(
            "\n  task {} in slot {} on {:?}: {} of {}, current: {}, error: {:?}",
            task.id,
            task.slot,
            task.node_id,
            state.as_str_name(),
            task.desired_state().as_str_name(),
            is_current(service, task),
            task.error(),
        )
    });
    let update = service.update_status.as_ref().map(|status| status.state().as_str_name());
    format!("{name:?}, update {update:?}, with{}", tasks.collect::<String>())
}

fn is_ready(node: &Node) -> bool {
    node.state() == node_status::State::Ready
}

fn active(tables: &Tables) -> usize {
    let is_active = |node: &&std::sync::Arc<Node>| {
        is_ready(node) && node.availability() == Availability::Active
    };
    tables.iter::<Node>().filter(is_active).count()
}

fn runs(task: &Task) -> bool {
    task.desired_state() == TaskState::Running && task.is_running()
}

/// The expected number of replicas. A service that publishes a port on the node runs at most one replica per node.
fn replicas(service: &Service, nodes: usize) -> usize {
    let Some(spec) = &service.spec else { return 0 };
    let replicated = match &spec.mode {
        Some(Mode::Global(_)) => return nodes,
        Some(Mode::Replicated(replicated)) => replicated,
        _ => return 0,
    };
    let expected_count = usize::try_from(replicated.replicas).unwrap_or(usize::MAX);
    match nodes {
        0 => 0,
        nodes if has_host_port(service) => expected_count.min(nodes),
        _ => expected_count,
    }
}

fn is_current(service: &Service, task: &Task) -> bool {
    let spec = service.spec.as_ref();
    task.spec == spec.and_then(|spec| spec.task.clone())
        && published(task).next().is_some() == has_host_port(service)
}

fn has_host_port(service: &Service) -> bool {
    let endpoint = service.endpoint_spec();
    endpoint.is_some_and(|it| it.ports.iter().any(|port| port.publish_mode() == PublishMode::Host))
}

/// The difference between two managers' states.
pub(crate) fn difference(one: &Tables, other: &Tables) -> Option<String> {
    let one = one.to_snapshot();
    let other = other.to_snapshot();
    if one == other {
        return None;
    }
    for (a, b) in one.tasks.iter().zip(&other.tasks) {
        if a != b {
            return Some(format!("task {} differs", a.id));
        }
    }
    let counts =
        |s: &swarm_proto::v1::StoreSnapshot| (s.tasks.len(), s.services.len(), s.nodes.len());
    Some(format!("tasks, services and nodes: {:?} and {:?}", counts(&one), counts(&other)))
}
