//! Gives each task of a slot the order that follows from the slot's record, and ends tasks that can't have the data.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use swarm_proto::ReasonKind;
use swarm_proto::timestamp::from_system_time;
use swarm_proto::v1::volume_order::Step;
use swarm_proto::v1::{SlotData, Task, TaskState, TaskStatus, VolumeOrder};
use swarm_store::{Object as _, Write};
use swarm_task_rules::lifecycle::Interruption;

use super::departure::{Obstacle, is_stuck};
use super::events::completed;
use super::home::with_news;
use super::names;
use super::slot::{Slot, constraints, has_started, meets};
use super::state::{SlotState, has_data};
use swarm_task_rules::placement::{is_active, is_placed};

/// What to do about a task.
enum TaskAction {
    Unchanged,
    Order(Step),
    Wait(String),
    Reject(String),
}

impl Slot<'_, '_> {
    /// The writes that bring the tasks in line with the record.
    pub(super) fn task_writes(&self) -> Vec<Write> {
        let updated = self.wanted().filter_map(|task| match self.action(task) {
            TaskAction::Unchanged => None,
            TaskAction::Order(step @ (Step::Copy | Step::TakeOver)) => self
                .with_order(task, step, String::new())
                .or_else(|| with_news(task, self.data, self.home())),
            TaskAction::Order(step) => self.with_order(task, step, String::new()),
            TaskAction::Wait(reason) => self.with_order(task, Step::Wait, reason),
            TaskAction::Reject(reason) => Some(rejected(task, &reason, self.scene.moment.now)),
        });
        updated.map(|task| Write::UpdateTask(Box::new(task))).collect()
    }

    fn action(&self, task: &Task) -> TaskAction {
        if !self.is_tied(task) {
            let lacks_record = !task.is_running() && needs_record(task, self.data);
            return if lacks_record {
                TaskAction::Order(Step::Observe)
            } else {
                TaskAction::Unchanged
            };
        }
        match self.state() {
            // Doubt only holds back new starts, so that a restore does not interrupt a running service.
            SlotState::InDoubt if task.is_running() => TaskAction::Unchanged,
            SlotState::InDoubt => TaskAction::Wait(self.search().explain(self.data)),
            _ if !is_placed(task) => self.action_without_node(task),
            _ if self.is_at_home(task) => self.action_at_home(task),
            SlotState::HandingOver(receiver_id) if receiver_id == task.id => {
                TaskAction::Order(Step::TakeOver)
            }
            _ if !task.is_running() && self.may_copy(task) => TaskAction::Order(Step::Copy),
            SlotState::Vacant => TaskAction::Reject("its slot starts on another node".to_owned()),
            _ if !task.is_running() => TaskAction::Reject(self.obstacle().map_or_else(
                || "its move was cancelled".to_owned(),
                |obstacle| obstacle.to_string(),
            )),
            _ => TaskAction::Reject(format!("its data is on node {}", self.data.hostname)),
        }
    }

    fn action_without_node(&self, task: &Task) -> TaskAction {
        if !has_data(self.data) {
            return TaskAction::Order(Step::PlaceAnywhere);
        }
        // If the node is down, the task names that and the way out instead.
        let is_home_up = self.home().is_some_and(|node| !node.is_down());
        if let Some(carrier) = self.carrier().filter(|_| is_home_up) {
            return TaskAction::Wait(Obstacle::CompanionMoves(&carrier.slot).to_string());
        }
        if !self.should_leave() {
            // A paused update would never replace the task.
            let is_excluded_by_task_only = self
                .home()
                .is_some_and(|home| self.suits(home) && !meets(own_constraints(task), home));
            if is_excluded_by_task_only {
                return TaskAction::Reject(
                    "its constraints are outdated, and exclude the node with its data".to_owned(),
                );
            }
            return TaskAction::Order(Step::PlaceWithData);
        }
        match self.obstacle() {
            // Otherwise companions that find no node would take turns for ever.
            Some(Obstacle::CompanionMoves(other))
                if is_stuck(task) && !self.has_task_elsewhere(other) =>
            {
                TaskAction::Order(Step::PlaceAnywhere)
            }
            Some(obstacle) => TaskAction::Wait(obstacle.to_string()),
            None => TaskAction::Order(Step::PlaceAnywhere),
        }
    }

    fn has_task_elsewhere(&self, companion: &str) -> bool {
        let mut tasks = self.scene.tasks(companion).into_iter();
        tasks.any(|task| is_active(task) && is_placed(task) && !self.is_at_home(task))
    }

    fn action_at_home(&self, task: &Task) -> TaskAction {
        if let Some(carrier) = self.carrier() {
            TaskAction::Reject(format!("{} is moving a volume that they share", carrier.slot))
        } else if matches!(self.state(), SlotState::HandingOver(_)) {
            TaskAction::Reject("its data is moving to another node".to_owned())
        } else if has_started(task)
            && self.data.is_switching
            && completed(task, &self.data.copy_id).is_none()
        {
            // The report says on which copy the task has started, even if it is not healthy yet. Its order may be newer.
            TaskAction::Reject("a restored copy replaces its data".to_owned())
        } else if task.is_running() {
            TaskAction::Unchanged
        } else if has_data(self.data) {
            TaskAction::Order(Step::Use)
        } else {
            TaskAction::Order(Step::Claim)
        }
    }

    /// The task with this order; `None` if it has the order already.
    fn with_order(&self, task: &Task, step: Step, reason: String) -> Option<Task> {
        let mounted_names = names::mounted(task);
        let is_moving = matches!(step, Step::Copy | Step::TakeOver);
        let namesakes = if is_moving { self.namesakes(task) } else { Vec::new() };
        let mut order = VolumeOrder {
            step: step.into(),
            data: Some(self.data.clone()),
            companions: self.companions_for(step, &mounted_names),
            mounted_names,
            // A user who removes a service and its volumes wants the next service of that name to start afresh.
            needs_data: self.data.is_marked && self.data.service_id == task.service_id,
            namesakes: namesakes.into_iter().cloned().collect(),
            reason,
            ..VolumeOrder::default()
        };
        if step == Step::PlaceAnywhere {
            let further = self.further_constraints(task);
            let services: BTreeSet<&str> = further.values().copied().collect();
            order.reason = Vec::from_iter(services).join(" and ");
            order.constraints = further.into_keys().cloned().collect();
        }
        let order = Some(Box::new(order));
        if task.local_volumes == order {
            return None;
        }
        let mut updated = Task { local_volumes: order, ..task.clone() };
        // The scheduler's reason was about the last step, or about the node that had the data.
        let old = task.local_volumes.as_ref();
        let is_new_step = old.is_some_and(|old| old.step() != step);
        let old_data = old.and_then(|old| old.data.as_ref());
        let is_new_home = old_data.is_some_and(|old| old.node_id != self.data.node_id);
        if (is_new_step && step == Step::PlaceAnywhere)
            || (is_new_home && step == Step::PlaceWithData)
        {
            updated.status.get_or_insert_default().clear_error();
        }
        Some(updated)
    }

    fn companions_for(&self, step: Step, mounted_names: &[String]) -> Vec<SlotData> {
        let all = self.companions.iter().copied();
        match step {
            Step::PlaceAnywhere | Step::Copy | Step::TakeOver if has_data(self.data) => {
                all.cloned().collect()
            }
            // One of them has the restored volumes.
            Step::Claim | Step::Use if self.data.is_switching => all.cloned().collect(),
            // A volume that is new to this slot may have another name at present. One of its slots is enough to find it.
            Step::Claim | Step::Use => {
                let is_new = |name: &&String| {
                    !(self.data.is_marked && self.data.volume_names.contains(name))
                };
                let owner = |name| all.clone().find(|other| other.volume_names.contains(name));
                mounted_names.iter().filter(is_new).filter_map(owner).cloned().collect()
            }
            _ => Vec::new(),
        }
    }

    /// The data must go where it can stay: the task may be of an outdated specification, and companions will follow it.
    /// Each constraint comes with the name of its service.
    fn further_constraints(&self, task: &Task) -> BTreeMap<&String, &str> {
        let companions = self.companions.iter().filter(|other| {
            has_data(self.data) && self.scene.tasks(&other.slot).into_iter().any(is_active)
        });
        let services =
            companions.filter_map(|other| self.scene.service(&other.slot)).chain(self.service);
        let all = services
            .flat_map(|service| constraints(service).iter().map(|text| (text, service.name())));
        all.filter(|(constraint, _)| !own_constraints(task).contains(constraint)).collect()
    }
}

/// Ends a task for a reason that is not its own fault.
pub(super) fn rejected(task: &Task, reason: &str, now: SystemTime) -> Task {
    let status = TaskStatus {
        state: TaskState::Rejected.into(),
        timestamp: Some(from_system_time(now)),
        ..task.status.clone().unwrap_or_default()
    };
    let error = format!("{reason}; {}", Interruption::DataElsewhere.text());
    Task { status: Some(status.with_error(ReasonKind::Interrupted, error)), ..task.clone() }
}

pub(super) fn own_constraints(task: &Task) -> &[String] {
    let placement = task.placement();
    placement.map_or(&[], |placement| &placement.constraints)
}

/// Whether a task that is not tied lacks the record: it may start on empty volumes, or its order is outdated.
fn needs_record(task: &Task, data: &SlotData) -> bool {
    let Some(order) = task.local_volumes.as_deref() else {
        return has_data(data) && (task.node_id != data.node_id || data.empty_start.is_some());
    };
    // The volumes may have other names after a handover has begun or ended.
    let is_outdated = |known: &SlotData| {
        known.epoch != data.epoch || known.receiver_task_id != data.receiver_task_id
    };
    order.step() != Step::Observe || order.data.as_ref().is_none_or(is_outdated)
}
