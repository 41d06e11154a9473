//! Tracks what was sent to one node, and computes the changes that bring it up to date with the tables.
//!
//! [`AssignmentSet::reconcile`] compares the tables with what was sent. Commits only trigger it, so none can be missed,
//! and a burst of commits costs one message. Mirrors SwarmKit's `manager/dispatcher/assignments.go`: sends tasks from
//! ASSIGNED on, the secrets and configs of unfinished tasks, and the volumes published on the node. `messages` splits
//! the changes into messages.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_proto::id::{NodeId, TaskId, VolumeId};
use swarm_proto::v1::assignment::Item;
use swarm_proto::v1::assignment_change::AssignmentAction;
use swarm_proto::v1::volume_publish_status::State as PublishState;
use swarm_proto::v1::{
    Assignment, AssignmentChange, Config, ResourceType, Secret, Service, Task, TaskState, Volume,
    VolumeAssignment, VolumePublishStatus, task_spec,
};
use swarm_store::{Confinement, Tables};
use swarm_task_rules::confinement;
use swarm_task_rules::endpoints::is_stopping;

use crate::endpoints::HeldTasks;

/// A secret or config that tasks refer to. Ordered, so that messages are deterministic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Dependency {
    Secret(String),
    Config(String),
}

/// One node's assignments, as last sent.
#[derive(Debug)]
pub struct AssignmentSet {
    node_id: NodeId,
    tasks: BTreeMap<TaskId, Arc<Task>>,
    dependencies: BTreeSet<Dependency>,
    /// Each with the state of its publication.
    volumes: BTreeMap<VolumeId, (PublishState, VolumeAssignment)>,
    is_new: bool,
}

impl AssignmentSet {
    /// An empty set: nothing was sent yet.
    pub fn new(node_id: &str) -> Self {
        Self {
            node_id: node_id.into(),
            tasks: BTreeMap::new(),
            dependencies: BTreeSet::new(),
            volumes: BTreeMap::new(),
            is_new: true,
        }
    }

    /// The changes since the last call, in an order in which they can be applied one by one: new dependencies, tasks,
    /// removed tasks, and dependencies that are no longer used.
    pub fn reconcile(&mut self, tables: &Tables) -> Vec<AssignmentChange> {
        self.reconcile_holding(tables, &HeldTasks::new())
    }

    /// Like [`AssignmentSet::reconcile`], but does not tell the node to stop the `held` tasks.
    pub fn reconcile_holding(
        &mut self,
        tables: &Tables,
        held: &HeldTasks,
    ) -> Vec<AssignmentChange> {
        let mut wanted = BTreeSet::new();
        let (updated, removed) = self.reconcile_tasks(tables, held, &mut wanted);
        let volumes = self.reconcile_volumes(tables, &mut wanted);
        let mut changes = Vec::new();
        for dependency in wanted.difference(&self.dependencies.clone()) {
            if let Some(item) = dependency.item(tables) {
                changes.push(update(item));
                self.dependencies.insert(dependency.clone());
            }
        }
        changes.extend(volumes);
        let confined = LazyCell::new(|| Confinement::of(tables));
        for mut task in updated.into_iter().map(Arc::unwrap_or_clone) {
            let has_mounts = task.container().is_some_and(|container| !container.mounts.is_empty());
            if has_mounts && let Some(service) = tables.get::<Service>(&task.service_id) {
                confinement::mark(&mut task, &confined.stacks_of(service));
            }
            changes.push(update(Item::Task(task)));
        }
        changes.extend(
            removed
                .into_iter()
                .map(|id| remove(Item::Task(Task { id: id.into(), ..Task::default() }))),
        );
        let released: Vec<Dependency> = self.dependencies.difference(&wanted).cloned().collect();
        for dependency in released {
            self.dependencies.remove(&dependency);
            changes.push(remove(dependency.into_bare_item()));
        }
        changes
    }

    /// The tasks to send and the IDs of tasks to remove. Adds the dependencies of the node's tasks to `wanted`.
    fn reconcile_tasks(
        &mut self,
        tables: &Tables,
        held: &HeldTasks,
        wanted: &mut BTreeSet<Dependency>,
    ) -> (Vec<Arc<Task>>, Vec<TaskId>) {
        let mut gone = std::mem::take(&mut self.tasks);
        let mut updated = Vec::new();
        let is_new = std::mem::take(&mut self.is_new);
        // A node stops the tasks that are missing from its assignments.
        let deleted: Vec<&Arc<Task>> = held
            .values()
            .filter(|task| tables.get::<Task>(&task.id).is_none())
            .filter(|task| gone.get(&task.id).map_or(is_new, |sent| !is_stopping(sent)))
            .collect();
        for task in tables.tasks_by_node(&self.node_id).chain(deleted) {
            if task.state() < TaskState::Assigned {
                continue;
            }
            if !task.has_ended() {
                collect_dependencies(task, wanted);
            }
            let sent = gone.remove(&task.id);
            let disguised = held.contains_key(&task.id).then(|| still_wanted(task, sent.as_ref()));
            let task = disguised.as_ref().unwrap_or(task);
            if sent.is_none_or(|sent| matters_to_agent(&sent, task)) {
                updated.push(task.clone());
            }
            self.tasks.insert(task.task_id(), task.clone());
        }
        (updated, gone.into_keys().collect())
    }

    fn reconcile_volumes(
        &mut self,
        tables: &Tables,
        wanted: &mut BTreeSet<Dependency>,
    ) -> Vec<AssignmentChange> {
        let mut before = std::mem::take(&mut self.volumes);
        let mut changes = Vec::new();
        for volume in tables.iter::<Volume>() {
            let Some(status) =
                volume.publish_status.iter().find(|status| status.node_id == *self.node_id)
            else {
                continue;
            };
            let state = status.state();
            if !matches!(state, PublishState::Published | PublishState::PendingNodeUnpublish) {
                continue;
            }
            let secrets = volume.spec.iter().flat_map(|spec| &spec.secrets);
            wanted.extend(secrets.map(|secret| Dependency::Secret(secret.secret.clone())));
            let current = (state, volume_assignment(volume, status));
            if before.remove(&volume.id).as_ref() != Some(&current) {
                let item = Item::Volume(current.1.clone());
                changes.push(if state == PublishState::Published {
                    update(item)
                } else {
                    remove(item)
                });
            }
            self.volumes.insert(volume.volume_id(), current);
        }
        // These were taken from the node without asking it: they were removed by force, or the node was lost.
        let taken = before.into_values().filter(|(state, _)| *state == PublishState::Published);
        changes.extend(taken.map(|(_, assignment)| remove(Item::Volume(assignment))));
        changes
    }
}

impl Dependency {
    /// The object itself; `None` if it is missing, or for a secret that a driver would have to provide.
    fn item(&self, tables: &Tables) -> Option<Item> {
        match self {
            Self::Secret(id) => {
                let secret = tables.get::<Secret>(id)?;
                let is_driven = secret.spec.as_ref().is_some_and(|spec| spec.driver.is_some());
                (!is_driven).then(|| Item::Secret(Secret::clone(secret)))
            }
            Self::Config(id) => {
                tables.get::<Config>(id).map(|config| Item::Config(Config::clone(config)))
            }
        }
    }

    /// The object with only its ID, as used in removals.
    fn into_bare_item(self) -> Item {
        match self {
            Self::Secret(id) => Item::Secret(Secret { id, ..Secret::default() }),
            Self::Config(id) => Item::Config(Config { id, ..Config::default() }),
        }
    }
}

/// A task that drains, as its node may see it.
fn still_wanted(task: &Arc<Task>, sent: Option<&Arc<Task>>) -> Arc<Task> {
    if !is_stopping(task) || task.has_ended() {
        return task.clone();
    }
    sent.cloned().unwrap_or_else(|| {
        let desired = task.job_iteration.map_or(TaskState::Running, |_| TaskState::Complete);
        Arc::new(Task { desired_state: desired.into(), ..Task::clone(task) })
    })
}

/// Whether an agent that knows `sent` needs to receive `task`. Managers set the states up to ASSIGNED, so these are
/// always sent. The agent itself reported all later states, so only other fields matter.
pub(crate) fn matters_to_agent(sent: &Arc<Task>, task: &Arc<Task>) -> bool {
    if Arc::ptr_eq(sent, task) {
        return false;
    }
    task.state() <= TaskState::Assigned || !is_same_but_for_status(sent, task)
}

/// Whether a change of a task can matter to its node. The agent's own reports don't, unless they release the task's
/// dependencies.
pub(crate) fn may_concern_node(old: &Arc<Task>, new: &Arc<Task>) -> bool {
    let is_live = |task: &Task| !task.has_ended();
    matters_to_agent(old, new) || is_live(old) != is_live(new)
}

fn is_same_but_for_status(one: &Task, other: &Task) -> bool {
    let Task {
        id,
        meta: _,
        spec,
        spec_version,
        service_id,
        slot,
        node_id,
        annotations,
        service_annotations,
        status: _,
        desired_state,
        networks,
        endpoint,
        log_driver,
        assigned_generic_resources,
        job_iteration,
        volumes,
        // Used by managers only.
        moved: _,
        move_failures: _,
        restart_backoff: _,
        next_image,
        local_volumes,
    } = one;
    *id == other.id
        && *next_image == other.next_image
        && *local_volumes == other.local_volumes
        && *spec == other.spec
        && *spec_version == other.spec_version
        && *service_id == other.service_id
        && *slot == other.slot
        && *node_id == other.node_id
        && *annotations == other.annotations
        && *service_annotations == other.service_annotations
        && *desired_state == other.desired_state
        && *networks == other.networks
        && *endpoint == other.endpoint
        && *log_driver == other.log_driver
        && *assigned_generic_resources == other.assigned_generic_resources
        && *job_iteration == other.job_iteration
        && *volumes == other.volumes
}

/// Adds the secrets and configs that a task refers to.
pub(crate) fn collect_dependencies(task: &Task, wanted: &mut BTreeSet<Dependency>) {
    let Some(spec) = &task.spec else { return };
    for reference in &spec.resource_references {
        match ResourceType::try_from(reference.resource_type) {
            Ok(ResourceType::Secret) => {
                wanted.insert(Dependency::Secret(reference.resource_id.clone()))
            }
            Ok(ResourceType::Config) => {
                wanted.insert(Dependency::Config(reference.resource_id.clone()))
            }
            _ => false,
        };
    }
    if let Some(task_spec::Runtime::Container(container)) = &spec.runtime {
        wanted.extend(
            container.secrets.iter().map(|secret| Dependency::Secret(secret.secret_id.clone())),
        );
        wanted.extend(
            container.configs.iter().map(|config| Dependency::Config(config.config_id.clone())),
        );
    }
}

fn volume_assignment(volume: &Volume, status: &VolumePublishStatus) -> VolumeAssignment {
    let spec = volume.spec.clone().unwrap_or_default();
    let info = volume.volume_info.clone().unwrap_or_default();
    VolumeAssignment {
        id: volume.id.clone(),
        volume_id: info.volume_id,
        driver: spec.driver,
        volume_context: info.volume_context,
        publish_context: status.publish_context.clone(),
        access_mode: spec.access_mode,
        secrets: spec.secrets,
        serial: status.serial,
    }
}

fn update(item: Item) -> AssignmentChange {
    AssignmentChange {
        assignment: Some(Assignment { item: Some(item) }),
        action: AssignmentAction::Update as i32,
    }
}

fn remove(item: Item) -> AssignmentChange {
    AssignmentChange {
        assignment: Some(Assignment { item: Some(item) }),
        action: AssignmentAction::Remove as i32,
    }
}

#[cfg(test)]
mod tests;
