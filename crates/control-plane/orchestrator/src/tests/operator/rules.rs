//! What the operator relies on. The rules read only what `docker service ps` and `docker node ls` would show.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::restart_policy::RestartCondition;
use swarm_proto::v1::update_config::{FailureAction, UpdateOrder};
use swarm_proto::v1::update_status::UpdateState;
use swarm_proto::v1::{Node, Service, ServiceSpec, Task, TaskState, UpdateStatus};
use swarm_store::Tables;

use super::SERVICE;
use super::command::Command;
use super::shape::{Kind, Shape};
use crate::options::scale::replicas;
use crate::tests::properties::{Event, NODES};
use crate::tests::world::{CRASHING, build, build_of, is_running};

/// The name of a slot in `docker service ps`: its number, or the node of a global service.
type Slot = String;

/// Remembers as much of a run as the rules need.
pub(super) struct Rules {
    shape: Shape,
    /// The tables after the last step.
    last: Tables,
    /// The tasks whose node was down while they ran.
    cut_off: BTreeSet<String>,
    /// The tasks that must go on when their node is back.
    irreplaceable: BTreeSet<String>,
    /// The slots whose work is done, and the image that did it.
    completed: BTreeMap<Slot, String>,
    /// Whether all nodes have been active, and nothing was scaled, since the last change of the version.
    is_calm: bool,
    /// Whether any task has ended by itself.
    has_own_ends: bool,
}

impl Rules {
    pub(super) fn new(shape: Shape) -> Self {
        Self {
            shape,
            last: Tables::default(),
            cut_off: BTreeSet::new(),
            irreplaceable: BTreeSet::new(),
            completed: BTreeMap::new(),
            is_calm: true,
            has_own_ends: false,
        }
    }

    pub(super) fn after_command(&mut self, command: &Command, before: &Tables, after: &Tables) {
        if command.changes_version() && !self.shape.is_job() {
            self.is_calm = NODES.iter().all(|node| is_active(after, node));
            self.irreplaceable.clear();
        }
        match command {
            Command::Scale(_) if self.shape.kind == Kind::Replicated => {
                self.is_calm = false;
                self.irreplaceable.clear();
                self.completed.clear();
                scaling_is_no_new_version(before, after);
                scaling_keeps_the_running_tasks(before, after);
            }
            Command::Relabel | Command::Constrain => {
                a_label_keeps_the_version_to_roll_back_to(before, after)
            }
            Command::Finish(_) => self.note_completion(before, after),
            Command::Reboot(_) => self.is_calm = false,
            Command::Cluster(Event::Down(node)) => self.note_loss(before, NODES[*node]),
            Command::Cluster(Event::Up(node)) => self.work_survives_a_cut(after, NODES[*node]),
            Command::Cluster(Event::Availability(node, to)) if *to != Availability::Active => {
                self.is_calm = false;
                if *to == Availability::Drain {
                    for task in after.tasks_by_node(NODES[*node]) {
                        self.irreplaceable.remove(&task.id);
                    }
                }
            }
            _ => {}
        }
    }

    /// The rules that hold at every moment.
    pub(super) fn after_step(&mut self, tables: &Tables) {
        self.has_own_ends |= is_crashing(current_image(tables));
        if self.shape.order == UpdateOrder::StopFirst {
            self.tasks_of_a_slot_never_overlap(tables);
        }
        self.a_crashing_version_gets_at_most_half(tables);
        self.completed_work_never_runs_again(tables);
        self.last = tables.clone();
    }

    /// The rules for a cluster in which nothing has happened for a long time.
    pub(super) fn when_settled(&self, tables: &Tables) {
        let is_crash_loop = is_crashing(current_image(tables));
        for (slot, count) in self.count_by_slot(containers(tables)) {
            assert!(count == 1 || is_crash_loop, "slot {slot} has {count} tasks{}", ps(tables));
        }
        let is_updating =
            matches!(update_state(tables), UpdateState::Updating | UpdateState::RollbackStarted);
        let is_left = |task: &Arc<Task>| {
            build(task) != current_image(tables) && is_active(tables, &task.node_id)
        };
        let is_held = is_updating && containers(tables).any(is_left);
        assert!(!is_held || is_crash_loop, "the update doesn't reach every slot{}", ps(tables));
    }

    /// The rules for a settled cluster whose nodes are all active.
    pub(super) fn when_healthy(&self, tables: &Tables) {
        if !self.has_own_ends
            && self.shape.restart != RestartCondition::None
            && !self.shape.is_job()
        {
            let running = containers(tables).count();
            assert_eq!(running, self.wanted(tables), "no task has failed{}", ps(tables));
        }
    }

    pub(super) fn after_good_update(&self, before: &Tables, after: &Tables) {
        if self.shape.is_job() {
            return;
        }
        let updated = containers(after).filter(|task| build(task) == current_image(after));
        assert_eq!(updated.count(), self.wanted(after), "a good version runs{}", ps(after));
        // Several old tasks may together fill their node's limit, and then all new ones must start elsewhere.
        let may_be_displaced = self.shape.order == UpdateOrder::StartFirst
            && self.shape.max_per_node > 0
            && self.shape.parallelism != 1;
        if containers(before).count() == self.wanted(after) && !may_be_displaced {
            assert!(imbalance(after) <= imbalance(before), "the spread is worse{}", ps(after));
        }
    }

    fn tasks_of_a_slot_never_overlap(&self, tables: &Tables) {
        let answering = containers(tables).filter(|task| !self.cut_off.contains(&task.id));
        for (slot, count) in self.count_by_slot(answering) {
            assert_eq!(count, 1, "the tasks of slot {slot} overlap{}", ps(tables));
        }
    }

    fn a_crashing_version_gets_at_most_half(&self, tables: &Tables) {
        let waits =
            self.shape.parallelism > 0 && self.shape.failure_action != FailureAction::Continue;
        let was_stopped = |task: &Arc<Task>| {
            task.desired_state() == TaskState::Shutdown
                && task.is_running()
                && self.last.get::<Task>(&task.id).is_some_and(|before| is_working(before))
        };
        if !waits
            || !self.is_calm
            || !is_crashing(current_image(tables))
            || !tables.iter::<Task>().any(was_stopped)
        {
            return;
        }
        let placed =
            tables.iter::<Task>().filter(|task| is_wanted(task) && !task.node_id.is_empty());
        let slots = self.count_by_slot(placed).len();
        let working = tables.iter::<Task>().filter(|task| is_working(task)).count();
        assert!(working >= slots / 2, "{working} of {slots} replicas work{}", ps(tables));
    }

    fn note_completion(&mut self, before: &Tables, after: &Tables) {
        self.has_own_ends = true;
        self.is_calm = false;
        if self.shape.restart == RestartCondition::Any && !self.shape.is_job() {
            return;
        }
        for task in containers(before).filter(|task| is_wanted(task)) {
            let slot = self.slot(task);
            // The reaper may have deleted the task already.
            let has_ended = after.get::<Task>(&task.id).is_none_or(|task| !runs(task));
            if has_ended && !containers(after).any(|other| self.slot(other) == slot) {
                self.completed.insert(slot, build(task).to_owned());
            }
        }
    }

    fn completed_work_never_runs_again(&mut self, tables: &Tables) {
        self.completed.retain(|_, image| image == current_image(tables));
        for task in containers(tables).filter(|task| !self.cut_off.contains(&task.id)) {
            let slot = self.slot(task);
            assert!(!self.completed.contains_key(&slot), "slot {slot} runs again{}", ps(tables));
        }
    }

    fn note_loss(&mut self, before: &Tables, node_id: &str) {
        self.is_calm = false;
        let is_updated = update_state(before) == UpdateState::Unknown
            || update_state(before) == UpdateState::Completed;
        let stays = self.shape.is_global() || self.shape.restart == RestartCondition::None;
        for task in before.tasks_by_node(node_id).filter(|task| runs(task)) {
            self.cut_off.insert(task.id.clone());
            if stays && is_updated && is_wanted(task) && build(task) == current_image(before) {
                self.irreplaceable.insert(task.id.clone());
            }
        }
    }

    fn work_survives_a_cut(&mut self, tables: &Tables, node_id: &str) {
        for task in tables.tasks_by_node(node_id) {
            if self.irreplaceable.remove(&task.id) {
                assert!(
                    is_wanted(task),
                    "the task of slot {} is stopped{}",
                    self.slot(task),
                    ps(tables)
                );
            }
        }
    }

    /// How many tasks run if all nodes are active.
    fn wanted(&self, tables: &Tables) -> usize {
        let nodes = NODES.len() as u64;
        let replicas = service(tables).spec.as_ref().and_then(replicas).unwrap_or(nodes);
        let room =
            if self.shape.max_per_node == 0 { replicas } else { self.shape.max_per_node * nodes };
        replicas.min(room) as usize
    }

    fn slot(&self, task: &Task) -> Slot {
        if self.shape.is_global() { task.node_id.clone() } else { task.slot.to_string() }
    }

    fn count_by_slot<'a>(
        &self,
        tasks: impl Iterator<Item = &'a Arc<Task>>,
    ) -> BTreeMap<Slot, usize> {
        let mut counts = BTreeMap::new();
        for task in tasks {
            *counts.entry(self.slot(task)).or_default() += 1;
        }
        counts
    }
}

/// Checks the answer to a command, before the control loops have seen it.
pub(super) fn only_the_operator_chooses_the_build(
    command: &Command,
    asked_for: Option<String>,
    before: &Tables,
    after: &Tables,
) {
    let previous = service(before).previous_spec.as_ref().map(image_in);
    let expected = match command {
        // An update that fails may be rolled back meanwhile.
        Command::Wait(_) | Command::Cluster(_) => return,
        Command::RollBack => previous,
        _ => asked_for.as_deref(),
    };
    assert_eq!(
        current_image(after),
        expected.unwrap_or(current_image(before)),
        "after {command:?}"
    );
}

fn scaling_is_no_new_version(before: &Tables, after: &Tables) {
    let count = |tables| service(tables).spec.as_ref().and_then(replicas);
    if count(before) == count(after) {
        return;
    }
    a_label_keeps_the_version_to_roll_back_to(before, after);
    if matches!(update_state(before), UpdateState::Paused | UpdateState::RollbackPaused) {
        assert_eq!(update_state(after), update_state(before), "scaling resumes the update");
    }
}

fn a_label_keeps_the_version_to_roll_back_to(before: &Tables, after: &Tables) {
    let previous = |tables| service(tables).previous_spec.as_ref().map(image_in);
    let is_unfinished = matches!(update_state(before), UpdateState::Updating | UpdateState::Paused);
    if is_unfinished && current_image(after) == current_image(before) {
        assert_eq!(previous(after), previous(before), "the version to roll back to is lost");
    }
}

fn scaling_keeps_the_running_tasks(before: &Tables, after: &Tables) {
    let working = || containers(before).filter(|task| is_running(task));
    let is_removed = |task: &Arc<Task>| {
        after.get::<Task>(&task.id).is_none_or(|it| it.desired_state() == TaskState::Remove)
    };
    // A task that has a successor may be about to stop anyway.
    let is_alone = |task: &Arc<Task>| {
        before.tasks_by_slot(SERVICE, task.slot).filter(|other| is_wanted(other)).count() == 1
    };
    if !working().any(|task| is_alone(task) && is_removed(task)) {
        return;
    }
    for kept in after.iter::<Task>().filter(|task| is_wanted(task)) {
        let has_run = working().any(|task| task.slot == kept.slot);
        assert!(has_run, "slot {} stays, but a running task goes{}", kept.slot, ps(after));
    }
}

/// The difference between the highest and the lowest number of tasks on a node. One is as even as none.
fn imbalance(tables: &Tables) -> usize {
    let counts = NODES.map(|node| containers(tables).filter(|task| task.node_id == node).count());
    let difference = counts.iter().max().zip(counts.iter().min()).map(|(most, least)| most - least);
    difference.unwrap_or_default().max(1)
}

/// The tasks whose containers run on nodes that answer, including those that are stopping.
fn containers(tables: &Tables) -> impl Iterator<Item = &Arc<Task>> {
    let answers = |id: &str| tables.get::<Node>(id).is_some_and(|node| !node.is_down());
    tables.iter::<Task>().filter(move |task| runs(task) && answers(&task.node_id))
}

fn runs(task: &Task) -> bool {
    task.is_running()
}

fn is_wanted(task: &Task) -> bool {
    task.desired_state() <= TaskState::Complete
}

fn is_working(task: &Task) -> bool {
    is_running(task) && !is_crashing(build(task))
}

fn is_crashing(image: &str) -> bool {
    image.starts_with(CRASHING)
}

fn is_active(tables: &Tables, node_id: &str) -> bool {
    let node = tables.get::<Node>(node_id);
    node.is_some_and(|node| !node.is_down() && node.availability() == Availability::Active)
}

fn service(tables: &Tables) -> &Service {
    tables.get::<Service>(SERVICE).expect("the service is never removed")
}

fn update_state(tables: &Tables) -> UpdateState {
    service(tables).update_status.as_ref().map_or(UpdateState::Unknown, UpdateStatus::state)
}

fn current_image(tables: &Tables) -> &str {
    service(tables).spec.as_ref().map_or_default(image_in)
}

fn image_in(spec: &ServiceSpec) -> &str {
    spec.task.as_deref().map_or_default(build_of)
}

fn short(build: &str) -> String {
    build.trim_start_matches("sha256:").replace("00", "")
}

/// The service and its tasks, for the message of a failure.
fn ps(tables: &Tables) -> String {
    let message = service(tables).update_status.as_ref().map(|status| &status.message);
    let mut lines =
        vec![format!("\n{}: {:?} {message:?}", short(current_image(tables)), update_state(tables))];
    let mut tasks: Vec<_> = tables.iter::<Task>().collect();
    tasks.sort_by_key(|task| task.slot);
    for task in tasks {
        let status = task.status.clone().unwrap_or_default();
        let states = format!("{:?}/{:?}", task.desired_state(), status.state());
        let image = short(build(task));
        lines.push(format!("{} {} {image} {states} {}", task.slot, task.node_id, status.err));
    }
    lines.join("\n")
}
