//! Tells from a job's tasks how far a run is, and why it has failed.

use std::collections::BTreeSet;

use swarm_proto::repository::Run;
use swarm_proto::repository::run::Kind;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::{Node, Service, Task, TaskState};
use swarm_slot_copies::leader::backups;
use swarm_store::Tables;

use crate::access;

const SHARED: &str = "a repository that is a directory must be the same shared one on all nodes, such as a mount of NFS";

/// How far a run is.
#[derive(Debug)]
pub(crate) enum Progress<'a> {
    /// Nothing is at work, for this reason.
    Waiting(String),
    Running(&'a Task),
    Succeeded(Vec<&'a Task>),
    Failed(&'a Task, String),
}

/// `url` is that of the run's repository.
pub(crate) fn of<'a>(tables: &'a Tables, job: &Service, run: &Run, url: &str) -> Progress<'a> {
    let is_of_run =
        |task: &&Task| task.job_iteration.is_some_and(|it| it.index == run.job_iteration);
    let tasks = tables.tasks_by_service(&job.id).map(|task| &**task).filter(is_of_run);
    let (done, others): (Vec<_>, Vec<_>) = tasks.partition(|it| it.state() == TaskState::Complete);
    let slots: BTreeSet<_> = done.iter().map(|task| task.slot).collect();
    let wanted = match job.mode() {
        Some(Mode::ReplicatedJob(mode)) => mode.total_completions.max(1),
        _ => 1,
    };
    if slots.len() as u64 >= wanted {
        // The client goes on to use the copy, so another loop must have recorded it.
        let is_unrecorded = |task: &&&Task| {
            run.kind() == Kind::Restore
                && backups::of(tables, &run.subject).restores.iter().all(|it| it.id != task.id)
        };
        return match done.iter().find(is_unrecorded) {
            Some(task) => Progress::Running(task),
            None => Progress::Succeeded(done),
        };
    }
    let has_failed = |task: &&&Task| task.has_ended() || task.desired_state() > TaskState::Complete;
    if let Some(task) = others.iter().find(has_failed) {
        return Progress::Failed(task, cause(tables, task, url));
    }
    match others.iter().find(|task| task.state() >= TaskState::Assigned) {
        Some(task) => Progress::Running(task),
        None => {
            Progress::Waiting(others.first().map(|task| error(task)).unwrap_or_default().into())
        }
    }
}

/// Whether a new run of the job would interrupt a backup.
pub(crate) fn is_busy(tables: &Tables, job: &Service) -> bool {
    tables.tasks_by_service(&job.id).any(|task| {
        task.desired_state() == TaskState::Complete
            && (TaskState::Assigned..=TaskState::Running).contains(&task.state())
    })
}

fn error(task: &Task) -> &str {
    task.status.as_ref().map_or("", |status| &status.err)
}

fn cause(tables: &Tables, task: &Task, url: &str) -> String {
    let description = tables.get::<Node>(&task.node_id).and_then(|it| it.description.as_ref());
    let node = description.map_or("its node", |it| &it.hostname);
    let error = error(task);
    let status = error.strip_prefix("task: non-zero exit (").and_then(|it| it.split_once(')'));
    let is_directory = access::is_directory(url);
    match status.map(|(status, _)| status) {
        Some("10") if is_directory => format!("{url} on {node} holds no repository; {SHARED}"),
        Some("21") if is_directory => format!("{url} on {node} holds another repository; {SHARED}"),
        Some("10") => format!("there is no repository at {url}"),
        Some("21") => format!("{url} holds another repository than the one that was set"),
        Some(status) => format!("{} on {node}", explained(status)),
        None if is_directory && error.contains("bind source path does not exist") => {
            format!("{node} lacks the directory {url}; {SHARED}")
        }
        None if error.is_empty() => format!("the job on {node} was stopped, or its node is down"),
        None => format!("{error} (on {node})"),
    }
}

/// What an exit status of the script means.
pub fn explained(status: &str) -> String {
    match status {
        "3" => "restic could not read all files".to_owned(),
        "10" => "there is no repository at this address".to_owned(),
        "11" => "another program has kept the repository locked".to_owned(),
        "12" => "the password does not open the repository".to_owned(),
        "20" => "restic could not open the repository within 45 s".to_owned(),
        "22" => "the node has supplied no manifest".to_owned(),
        "24" => "restic could neither open nor create the repository".to_owned(),
        "25" => "the service resumed while its volumes were being read".to_owned(),
        "127" => "the image lacks restic, or one of busybox's commands".to_owned(),
        _ => format!("restic has failed with status {status}"),
    }
}
