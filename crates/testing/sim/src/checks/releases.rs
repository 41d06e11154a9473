//! What is deployed is what runs: when a release becomes deployed, each service's tasks run the build that its client
//! meant, and serve. A request makes one release at most, and a stack has one running release at most.

use std::collections::{BTreeMap, BTreeSet};

use swarm_proto::releases::Release;
use swarm_proto::releases::release::State;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{Node, Service, Task, TaskSpec, TaskState};
use swarm_store::{Change, Commit, Delta, Object as _, Tables, releases};

use crate::releases::{JOB, STACK};
use crate::violation::{Violation, violation};

/// What each service should run, by its name.
pub(crate) type Stack = BTreeMap<&'static str, Version>;

#[derive(Debug, Clone)]
pub(crate) struct Version {
    pub(crate) build: String,
    pub(crate) replicas: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Releases {
    /// What the client meant, by the ID of its request.
    requests: BTreeMap<String, Stack>,
    /// The numbers of deployments and of rollbacks that were checked.
    pub(crate) deployments: usize,
    pub(crate) rollbacks: usize,
}

impl Version {
    pub(crate) fn describe(&self) -> String {
        format!("{} of {}", self.replicas, short(&self.build))
    }
}

impl Releases {
    pub(crate) fn request(&mut self, id: &str, meant: Stack) {
        self.requests.insert(id.to_owned(), meant);
    }

    pub(crate) fn meant_by(&self, id: &str) -> Option<&Stack> {
        self.requests.get(id)
    }

    /// Checks a state that no manager has committed before.
    pub(crate) fn check(&mut self, commit: &Commit) -> Result<(), Violation> {
        let tables = &commit.tables;
        for change in commit.changes.iter() {
            let Some(release) = releases::stored_by(change) else { continue };
            check_history(&releases::of_stack(tables, STACK))?;
            // A new leader commits several entries at once, and the tables show only the moment of the last one.
            let is_now = matches!(change, Change::Resource(Delta { new: Some(new), .. })
                if new.version() == tables.version());
            if is_now && release.state() == State::Deployed {
                self.check_deployed(tables, &release)?;
            }
        }
        Ok(())
    }

    fn check_deployed(&mut self, tables: &Tables, release: &Release) -> Result<(), Violation> {
        let is_rollback = release.rollback_to != 0;
        *(if is_rollback { &mut self.rollbacks } else { &mut self.deployments }) += 1;
        let meant = self.requests.get(&release.id).ok_or("every release has a request")?;
        for (name, version) in meant {
            let service = tables.by_name::<Service>(name);
            let tasks = service.into_iter().flat_map(|it| tables.tasks_by_service(&it.id));
            let tasks: Vec<&Task> = tasks.map(|task| &**task).collect();
            let is_right = match *name {
                JOB => is_rollback || has_completed(&tasks, version),
                _ => serves(tables, &tasks, version),
            };
            if !is_right {
                return Err(violation!(
                    "what is deployed is what runs: release {} wants {} as {name}, which has{}",
                    release.number,
                    version.describe(),
                    tasks.into_iter().map(describe).collect::<String>(),
                ));
            }
        }
        Ok(())
    }
}

pub(crate) fn build_of(spec: &TaskSpec) -> Option<&str> {
    match spec.runtime.as_ref()? {
        Runtime::Container(container) => Some(&container.local_image.as_ref()?.id),
        _ => None,
    }
}

fn check_history(all: &[Release]) -> Result<(), Violation> {
    if all.iter().filter(|release| release.state() == State::Running).count() > 1 {
        return Err("a stack has one release at a time: two are running".into());
    }
    if all.iter().map(|release| &release.id).collect::<BTreeSet<_>>().len() < all.len() {
        return Err("a request makes one release: two have the same ID".into());
    }
    Ok(())
}

fn has_completed(tasks: &[&Task], version: &Version) -> bool {
    let last_run = tasks.iter().map(|task| task.job_iteration.map(|it| it.index)).max().flatten();
    let mut of_last_run = tasks.iter().filter(|it| it.job_iteration.map(|it| it.index) == last_run);
    of_last_run.any(|task| task.state() == TaskState::Complete && build(task) == version.build)
}

/// Whether nothing else runs than this version, and it does in every slot that has a node.
fn serves(tables: &Tables, tasks: &[&Task], version: &Version) -> bool {
    let has_node = |task: &Task| {
        task.state() >= TaskState::Assigned
            && tables.get::<Node>(&task.node_id).is_some_and(|node| !node.is_down())
    };
    let mut serving = BTreeSet::new();
    let mut homeless = BTreeSet::new();
    for task in tasks {
        let is_wanted = task.desired_state() <= TaskState::Running;
        let is_started = matches!(task.state(), TaskState::Starting | TaskState::Running);
        if is_started && has_node(task) && build(task) != version.build {
            return false;
        } else if is_wanted && task.is_running() && has_node(task) {
            serving.insert(task.slot);
        } else if is_wanted && !has_node(task) {
            homeless.insert(task.slot);
        }
    }
    !serving.is_empty() && serving.union(&homeless).count() as u64 == version.replicas
}

fn build(task: &Task) -> &str {
    task.spec.as_deref().and_then(build_of).unwrap_or_default()
}

fn describe(task: &Task) -> String {
    format!(
        "\n  task {} in slot {} on {:?}: {}, {} of {}",
        task.id,
        task.slot,
        task.node_id,
        short(build(task)),
        task.state().as_str_name(),
        task.desired_state().as_str_name(),
    )
}

/// The ID of a build without the zeros that fill it.
fn short(build: &str) -> String {
    let (kind, serial) = build.split_at_checked("sha256:dead".len()).unwrap_or((build, ""));
    format!("{kind}-{}", serial.trim_start_matches('0'))
}
