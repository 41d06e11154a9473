//! The node's assignments: its tasks, and the secrets and configs that they need.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use swarm_proto::id::TaskId;
use swarm_proto::reports::NodeReport;
use swarm_proto::v1::assignment::Item;
use swarm_proto::v1::assignment_change::AssignmentAction;
use swarm_proto::v1::assignments_message::Type;
use swarm_proto::v1::{
    AssignmentChange, AssignmentsMessage, LogSelector, Task, TaskState, TaskStatus,
};
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::info;

use crate::controller::{Controller, Executor};
use crate::database::Database;
use crate::dependencies::Dependencies;
use crate::load::Measured;
use crate::reporter::Reporter;
use crate::task_manager::TaskManager;

/// Runs the tasks that the manager assigns to this node.
pub(crate) struct Worker {
    executor: Arc<dyn Executor>,
    database: Database,
    dependencies: Arc<Dependencies>,
    reporter: Arc<Reporter>,
    managers: Mutex<BTreeMap<TaskId, TaskManager>>,
    /// Set once the machine shuts down. Assignments are ignored from then on.
    is_halted: AtomicBool,
    /// Cancelled when the node leaves its swarm.
    leaving: CancellationToken,
    removals: TaskTracker,
    pub(crate) measured: Measured,
}

impl Worker {
    /// Resumes the tasks that were assigned before a restart.
    pub(crate) async fn open(
        directory: &Path,
        executor: Arc<dyn Executor>,
        reporter: Arc<Reporter>,
    ) -> io::Result<Self> {
        let database = Database::open(directory)?;
        let worker = Self {
            executor,
            database,
            dependencies: Arc::default(),
            reporter,
            managers: Mutex::default(),
            is_halted: AtomicBool::new(false),
            leaving: CancellationToken::new(),
            removals: TaskTracker::new(),
            measured: Measured::default(),
        };
        if let Some(volumes) = worker.executor.cluster_volumes() {
            volumes.set_secrets(worker.dependencies.clone());
        }
        for task in worker.database.load()? {
            info!(task.id = task.id, "resuming a task");
            if worker.database.is_on_probation(&task.id) {
                worker.reporter.note_restart(&task.id);
            }
            if let Some(status) = &task.status {
                // The manager may have missed the last report.
                worker.reporter.report(&task.id, status.clone());
            }
            worker.start_or_update(&mut *worker.managers.lock().await, task);
        }
        Ok(worker)
    }

    /// Applies one message of the assignments stream.
    pub(crate) async fn assign(self: &Arc<Self>, message: AssignmentsMessage) {
        let complete = message.r#type() == Type::Complete;
        let mut managers = self.managers.lock().await;
        if self.is_halted() {
            return;
        }
        if complete {
            self.dependencies.clear();
        }
        let (volumes, changes): (Vec<_>, Vec<_>) = message.changes.into_iter().partition(is_volume);
        let (updates, removals): (Vec<_>, Vec<_>) =
            changes.into_iter().partition(|change| change.action() == AssignmentAction::Update);
        let (tasks, others): (Vec<_>, Vec<_>) =
            updates.into_iter().filter_map(item).partition(|item| matches!(item, Item::Task(_)));
        for item in others {
            match item {
                Item::Secret(secret) => self.dependencies.put_secret(secret),
                Item::Config(config) => self.dependencies.put_config(config),
                Item::Task(_) | Item::Volume(_) => {}
            }
        }
        self.dependencies.set_complete();
        // After the secrets that they need. Before the tasks, which must not get an outdated mount.
        if let Some(node_volumes) = self.executor.cluster_volumes() {
            node_volumes.assign(complete, volumes);
        }
        let mut assigned = BTreeSet::new();
        for item in tasks {
            if let Item::Task(task) = item {
                assigned.insert(task.task_id());
                self.start_or_update(&mut managers, task);
            }
        }
        let mut removed: Vec<TaskId> = if complete {
            managers.keys().filter(|id| !assigned.contains(*id)).cloned().collect()
        } else {
            Vec::new()
        };
        for item in removals.into_iter().filter_map(item) {
            match item {
                Item::Task(task) => removed.push(task.id.into()),
                Item::Secret(secret) => self.dependencies.remove_secret(&secret.id),
                Item::Config(config) => self.dependencies.remove_config(&config.id),
                Item::Volume(_) => {}
            }
        }
        for id in removed {
            self.drop_task(&mut managers, &id);
        }
    }

    /// Stops managing the tasks, and reports that they must get no new connections. Their containers and records stay as they are.
    pub(crate) async fn halt(&self) {
        let managers = self.managers.lock().await;
        self.is_halted.store(true, Ordering::SeqCst);
        managers.values().for_each(TaskManager::halt);
        // When the node returns, it is ready a moment before the managers learn that its tasks have ended.
        for task in self.database.load().unwrap_or_default() {
            if let Some(status) = task.status.filter(|status| status.state() == TaskState::Running)
            {
                self.reporter.report(&task.id, TaskStatus { is_withdrawn: true, ..status });
            }
        }
    }

    /// Drops all tasks without a grace period, and waits until their containers are gone, even those that were just being
    /// created. The removals continue if the future is dropped.
    pub(crate) async fn leave(self: &Arc<Self>) {
        self.leaving.cancel();
        let mut managers = self.managers.lock().await;
        for id in managers.keys().cloned().collect::<Vec<_>>() {
            self.drop_task(&mut managers, &id);
        }
        drop(managers);
        self.removals.close();
        self.removals.wait().await;
    }

    pub(crate) fn is_halted(&self) -> bool {
        self.is_halted.load(Ordering::SeqCst)
    }

    /// Starts a task, or applies its new version if it is already running.
    fn start_or_update(&self, managers: &mut BTreeMap<TaskId, TaskManager>, task: Task) {
        self.executor.mixed_overlays().inspect(|overlays| overlays.assign(&task));
        if let Some(manager) = managers.get_mut(&task.id) {
            self.reporter.correct(&task.id, task.status.as_ref());
            self.measured.update(&task, manager.controller());
            return manager.update(task);
        }
        self.database.put(&task);
        let controller = self.executor.controller(&task, self.dependencies.clone());
        self.measured.update(&task, controller.clone());
        let manager = TaskManager::start(
            task.clone(),
            controller,
            self.database.clone(),
            self.reporter.clone(),
        );
        managers.insert(task.id.into(), manager);
    }

    /// Drops a task. Stops and removes its container, then deletes the task's record.
    fn drop_task(self: &Arc<Self>, managers: &mut BTreeMap<TaskId, TaskManager>, id: &str) {
        let Some(manager) = managers.remove(id) else { return };
        self.measured.remove(id);
        self.executor.mixed_overlays().inspect(|overlays| overlays.unassign(id));
        let worker = self.clone();
        let id = id.to_owned();
        self.removals.spawn(async move {
            manager.remove(&worker.leaving).await;
            // Restored managers may have assigned the task again meanwhile.
            let managers = worker.managers.lock().await;
            if !managers.contains_key(&id) {
                worker.database.delete(&id);
                worker.reporter.remove(&id);
                worker.executor.mixed_overlays().inspect(|overlays| overlays.forget(&id));
            }
        });
    }

    /// What the node sees at present.
    pub(crate) async fn observe(&self) -> NodeReport {
        let managers = self.managers.lock().await;
        let tasks =
            managers.values().filter(|it| it.should_run()).map(TaskManager::controller).collect();
        drop(managers);
        self.executor.observe(tasks).await
    }

    /// This node's tasks that a log subscription selects.
    pub(crate) async fn select(
        &self,
        selector: &LogSelector,
        node_id: &str,
    ) -> Vec<(Task, Arc<dyn Controller>)> {
        let managers = self.managers.lock().await;
        let selected = |task: &Task| {
            selector.task_ids.contains(&task.id)
                || selector.service_ids.contains(&task.service_id)
                || selector.node_ids.iter().any(|id| id == node_id)
        };
        managers
            .values()
            .map(|manager| (manager.task(), manager.controller()))
            .filter(|(task, _)| selected(task))
            .collect()
    }
}

fn is_volume(change: &AssignmentChange) -> bool {
    change.assignment.as_ref().is_some_and(|it| matches!(it.item, Some(Item::Volume(_))))
}

fn item(change: AssignmentChange) -> Option<Item> {
    change.assignment?.item
}
