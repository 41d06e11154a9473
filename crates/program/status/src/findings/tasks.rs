//! The tasks of a service. Slots with the same trouble make one finding.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use swarm_client::objects::{Service, Task, TaskState, Time};

use super::slots::{self, Trouble};
use crate::finding::{Finding, Kind, counted, quoted};

/// How long the managers may take to create the tasks of a new service.
const CREATION_MAX: Duration = Duration::from_secs(10);

pub(super) fn examine(now: Time, service: &Service, tasks: &[&Task]) -> Vec<Finding> {
    let mut troubles = BTreeMap::<Trouble, Vec<&Task>>::new();
    for history in histories(service, tasks) {
        if let Some((trouble, task)) = slots::trouble(now, service, &history) {
            troubles.entry(trouble).or_default().push(task);
        }
    }
    let running = tasks.iter().filter(|task| task.runs()).count();
    let replicas = service.spec.mode.replicated.as_ref().map(|mode| mode.replicas);
    // Other slots have taken their place.
    if replicas.is_some_and(|replicas| running >= replicas) {
        troubles.remove(&Trouble::GivenUp);
    }
    let count = |trouble| troubles.get(&trouble).map_or(0, Vec::len);
    let is_down = (running <= count(Trouble::NotReady)
        || replicas.is_some_and(|all| count(Trouble::Crashes) >= all))
        && service.job_status.is_none();
    let is_idle =
        tasks.iter().all(|task| !task.is_wanted() && task.status.state != TaskState::Complete);
    if is_down
        && is_idle
        && troubles.is_empty()
        && replicas != Some(0)
        && now.since(service.updated_at) > CREATION_MAX
    {
        return vec![without_tasks(service)];
    }
    let findings =
        troubles.into_iter().filter_map(|(trouble, tasks)| describe(service, trouble, &tasks));
    findings.map(|finding| finding.critical_if(is_down)).collect()
}

/// The tasks of each slot, the newest first. Of a job, only the last run counts.
fn histories<'a>(service: &Service, tasks: &[&'a Task]) -> impl Iterator<Item = Vec<&'a Task>> {
    let iteration = service.job_status.as_ref().map_or(0, |job| job.job_iteration.index);
    let mut tasks = tasks.to_vec();
    tasks.retain(|task| {
        task.job_iteration.index == iteration && task.desired_state != TaskState::Remove
    });
    tasks.sort_by_key(|task| Reverse(task.created_at));
    let is_global = service.spec.mode.global.or(service.spec.mode.global_job).is_some();
    let mut slots = BTreeMap::<_, Vec<_>>::new();
    for task in tasks {
        slots.entry((task.slot, is_global.then_some(&task.node_id))).or_default().push(task);
    }
    slots.into_values()
}

fn describe(service: &Service, trouble: Trouble, tasks: &[&Task]) -> Option<Finding> {
    let newest = tasks.iter().max_by_key(|task| task.status.timestamp)?;
    let name = &service.spec.name;
    let (kind, state) = match trouble {
        Trouble::WaitsForData => (Kind::WaitingForData, "waiting for data"),
        Trouble::EmptyVolume => (Kind::EmptyVolume, "that started on an empty volume"),
        Trouble::Crashes if !has_run(newest) => (Kind::TasksFailing, "that can't start"),
        Trouble::Crashes => (Kind::TasksFailing, "that crashed or exited recently"),
        Trouble::GivenUp => (Kind::TasksFailing, "that failed and won't be restarted"),
        Trouble::Waits => (Kind::TasksWaiting, "waiting to start"),
        Trouble::NotReady => (Kind::TasksNotReady, "failing the readiness check"),
    };
    let problem = format!("service {name} has {} {state}", counted(tasks.len(), "task"));
    let finding = Finding::new(kind, name, problem).because(reason(newest));

    Some(with_remedies(finding, trouble, newest, &quoted(name)))
}

fn with_remedies(finding: Finding, trouble: Trouble, task: &Task, service: &str) -> Finding {
    let update = |flags: &str| format!("docker service update {flags} {service}");
    let error = &task.status.err;
    let mut finding =
        finding.remedy("to see the tasks", format!("docker service ps --no-trunc {service}"));
    if has_run(task) && trouble != Trouble::EmptyVolume {
        finding = finding
            .remedy("to read their output", format!("docker service logs --tail 20 {service}"));
    }
    match trouble {
        _ if error.contains("OOM") => {
            finding.remedy("to give them more memory", update("--limit-memory SIZE"))
        }
        Trouble::GivenUp => finding.remedy("to try again", update("--force")),
        Trouble::WaitsForData => {
            finding.remedy("to see which node to start or activate", "docker node ls")
        }
        Trouble::EmptyVolume => match node_with_data(error) {
            Some(node) => finding
                .critical()
                .remedy(
                    "if that node is drained",
                    format!("docker node update --availability active {node}"),
                )
                .remedy(
                    "once it is ready and active, to run all tasks there",
                    update(&format!("--constraint-add node.hostname=={node}")),
                ),
            None => finding.critical(),
        },
        Trouble::Waits if task.status.state == TaskState::Pending => finding.remedy(
            "to see what it asks of a node",
            format!("docker service inspect --pretty {service}"),
        ),
        _ => finding,
    }
}

/// The node that a notice names, for a command. A node chooses its host name, so an odd one is left for the user to fill in.
fn node_with_data(notice: &str) -> Option<&str> {
    let (_, rest) = notice.split_once("its data is on ")?;
    let name = rest.split(';').next()?;
    let is_plain = name.starts_with(|it: char| it.is_ascii_alphanumeric()) && quoted(name) == name;
    Some(if is_plain { name } else { "NODE" })
}

fn has_run(task: &Task) -> bool {
    let status = &task.status;
    status.state >= TaskState::Starting
        && status.state != TaskState::Rejected
        && !status.err.starts_with("starting container failed")
}

fn reason(task: &Task) -> &str {
    // Other notices may precede this one.
    if let Some(start) = task.status.err.find(slots::EMPTY_VOLUME) {
        return &task.status.err[start..];
    }
    match task.status.state {
        _ if !task.status.err.is_empty() => &task.status.err,
        TaskState::New | TaskState::Allocated => {
            "the managers have not given it its addresses and ports"
        }
        TaskState::Pending => "the managers have not given it a node",
        TaskState::Assigned | TaskState::Accepted => "its node has not begun to prepare it",
        TaskState::Preparing => "its node is still getting its image or its volumes",
        TaskState::Ready => "it waits for the restart delay, or for the previous task to stop",
        TaskState::Starting => "it has not passed its health check",
        TaskState::Complete => "its program exits with status 0, and is started again",
        _ => "its node has given no reason",
    }
}

fn without_tasks(service: &Service) -> Finding {
    let name = &service.spec.name;
    let finding =
        Finding::new(Kind::NoTasks, name, format!("service {name} has no tasks")).critical();
    let name = quoted(name);
    if service.spec.mode.global.is_some() {
        finding
            .because("every node is drained, paused or down, or excluded by its constraints")
            .remedy("to see whether nodes are drained or paused", "docker node ls")
            .remedy("to see the constraints", format!("docker service inspect --pretty {name}"))
    } else {
        finding
            .because("its restart policy does not replace the tasks that were stopped")
            .remedy("to start it again", format!("docker service update --force {name}"))
    }
}
