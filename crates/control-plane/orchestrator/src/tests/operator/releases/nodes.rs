//! The nodes: they run the programs of the stack, and report silent ports. The ID of a build says how its program behaves.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use swarm_proto::reports::{DeadPort, NodeReport};
use swarm_proto::v1::{Node, Task, TaskState};
use swarm_store::Tables;

use super::project::{Name, PORT};
use crate::task::{is_wanted, status_at};
use crate::tests::world::{CRASHING, World, build};

/// How long a slow program takes to start, to import or to migrate.
pub(super) const SLOW: Duration = Duration::from_secs(60);
/// How long a node only suspects that a port is silent.
const SUSPICION: Duration = Duration::from_secs(3);
/// How long a new leader has no reports.
const REPORT_DELAY: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Quality {
    Good,
    /// A server fails soon after it has become healthy, and a one-off fails at its end.
    Crashing,
    /// A server takes longer than the timeout to become healthy, and a one-off to end.
    Slow,
    /// It is healthy, and does not listen. The database does after a long import, and the web server never does.
    Silent,
}

pub(super) struct Nodes {
    /// The builds of the database whose import has ended.
    imported: BTreeSet<String>,
    /// When the leader was elected.
    pub(super) elected_at: SystemTime,
    /// How many containers each service has started.
    pub(super) starts: BTreeMap<Name, usize>,
}

impl Quality {
    fn prefix(self) -> &'static str {
        match self {
            Self::Good => "sha256:600d",
            Self::Crashing => CRASHING,
            Self::Slow => "sha256:5100",
            Self::Silent => "sha256:deaf",
        }
    }

    /// The ID of a build.
    pub(super) fn build(self, serial: u64) -> String {
        format!("{}{serial:060}", self.prefix())
    }

    pub(super) fn of(build: &str) -> Self {
        let mut all = [Self::Good, Self::Crashing, Self::Slow, Self::Silent].into_iter();
        all.find(|it| build.starts_with(it.prefix())).expect("a build of the model")
    }
}

impl Nodes {
    pub(super) fn new(now: SystemTime) -> Self {
        Self { imported: BTreeSet::new(), elected_at: now - REPORT_DELAY, starts: BTreeMap::new() }
    }

    /// Lets every agent take one step with each task. Returns whether any did.
    pub(super) fn work(&mut self, world: &mut World) -> bool {
        let tables = world.tables.clone();
        let mut has_moved = world.agents_with(|task| !is_due(task) && !task.has_ended());
        for task in tables.iter::<Task>().filter(|task| is_up(&tables, task)) {
            let has_run_for = |time| world.now >= status_at(task) + time;
            if task.is_running() && self.is_importing(task) && has_run_for(SLOW) {
                has_moved |= self.imported.insert(build(task).to_owned());
            }
            if let Some(next) = next_state(task, world.now) {
                if task.state() == TaskState::Ready {
                    *self.starts.entry(Name::of_task(task)).or_default() += 1;
                }
                world.report(&task.id, next);
                has_moved = true;
            }
        }
        has_moved
    }

    /// Whether a task is halfway through work that must not be cut.
    pub(super) fn is_halfway(&self, tables: &Tables, task: &Task) -> bool {
        let is_working = match Name::of_task(task) {
            Name::Db => {
                task.state() == TaskState::Starting || task.is_running() && self.is_importing(task)
            }
            Name::Migrate => task.is_running(),
            _ => false,
        };
        is_working && is_wanted(task) && is_up(tables, task)
    }

    pub(super) fn is_busy(&self, world: &World) -> bool {
        let mut tasks = world.tables.iter::<Task>();
        tasks.any(|it| {
            Quality::of(build(it)) != Quality::Crashing && self.is_halfway(&world.tables, it)
        })
    }

    pub(super) fn is_silent(&self, task: &Task) -> bool {
        Name::of_task(task).has_port()
            && Quality::of(build(task)) == Quality::Silent
            && !self.imported.contains(build(task))
    }

    fn is_importing(&self, task: &Task) -> bool {
        Name::of_task(task) == Name::Db && self.is_silent(task)
    }

    /// What the leader knows of a node.
    pub(super) fn report(&self, world: &World, node_id: &str) -> Option<NodeReport> {
        if world.now < self.elected_at + REPORT_DELAY {
            return None;
        }
        let mut report = NodeReport::default();
        let tasks = world.tables.tasks_by_node(node_id);
        for task in tasks.filter(|task| task.is_running() && self.is_silent(task)) {
            if world.now < status_at(task) + SUSPICION {
                report.is_provisional = true;
            } else {
                report.dead_ports.push(DeadPort {
                    task_id: task.id.clone(),
                    protocol: "tcp".to_owned(),
                    target_port: PORT,
                    ..DeadPort::default()
                });
            }
        }
        Some(report)
    }
}

pub(super) fn is_up(tables: &Tables, task: &Task) -> bool {
    tables.get::<Node>(&task.node_id).is_some_and(|node| !node.is_down())
}

/// Whether a task should start, or is starting. The world's agents prepare and stop tasks, and let servers crash.
fn is_due(task: &Task) -> bool {
    matches!(task.desired_state(), TaskState::Running | TaskState::Complete)
        && matches!(task.state(), TaskState::Ready | TaskState::Starting)
}

fn next_state(task: &Task, now: SystemTime) -> Option<TaskState> {
    let name = Name::of_task(task);
    let quality = Quality::of(build(task));
    let time = match name {
        _ if quality == Quality::Slow => SLOW,
        Name::Db => Duration::from_secs(4),
        Name::Migrate | Name::Seed => Duration::from_secs(2),
        Name::Web | Name::Worker => Duration::from_secs(1),
    };
    let is_over = now >= status_at(task) + time;
    match task.state() {
        TaskState::Ready if is_due(task) && name.is_one_off() => Some(TaskState::Running),
        TaskState::Ready if is_due(task) => Some(TaskState::Starting),
        TaskState::Starting if is_due(task) && is_over => Some(TaskState::Running),
        TaskState::Running if name.is_one_off() && is_wanted(task) && is_over => {
            Some(if quality == Quality::Crashing { TaskState::Failed } else { TaskState::Complete })
        }
        _ => None,
    }
}
