//! Decides for one slot which copy of its volumes is the current one, and what its tasks must do.

use std::time::SystemTime;

use swarm_proto::timestamp::from_system_time;
use swarm_proto::v1::volume_order::Step;
use swarm_proto::v1::volume_report::Stage;
use swarm_proto::v1::{
    EmptyStart, Node, Service, SlotData, Task, TaskState, TaskStatus, VolumeOrder,
};
use swarm_store::{Object as _, Tables, Write};
use swarm_task_labels::VolumePolicy;
use swarm_task_labels::volumes::GIVE_UP;

use super::home::{is_down, is_drained, tracks_volumes, with_news};
use super::{has_caught_up, is_tied, names, record, report};
use crate::constraint;
use crate::node_filter::is_ready;
use crate::task::{is_active, is_placed, observed};

/// One slot of a replicated service.
pub(super) struct Slot<'a> {
    tables: &'a Tables,
    service: &'a Service,
    name: String,
    /// The tasks that have not ended, the oldest first.
    tasks: Vec<&'a Task>,
}

impl<'a> Slot<'a> {
    pub(super) fn new(tables: &'a Tables, service: &'a Service, number: u64) -> Self {
        let all = tables.tasks_by_slot(&service.id, number).map(|task| &**task);
        let mut tasks: Vec<_> =
            all.filter(|task| observed(task) <= TaskState::Running as i32).collect();
        tasks.sort_by_key(|task| {
            let created_at = task.meta().and_then(|meta| meta.created_at);
            created_at.map(|at| (at.seconds, at.nanos))
        });
        Self { tables, service, name: record::slot_name(service, number), tasks }
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Whether a task should run and does not yet.
    pub(super) fn is_starting(&self) -> bool {
        self.wanted().any(|task| !is_running(task))
    }

    /// What the slot's record should be, given the stored one.
    pub(super) fn next_record(&self, stored: Option<SlotData>) -> Option<SlotData> {
        let newest = self.wanted().rfind(|task| is_placed(task));
        let mut data = match stored {
            Some(data) => data,
            None => self.first_record(newest)?,
        };
        self.give_up(&mut data);
        self.end_handover(&mut data);
        match newest {
            Some(task) if is_tied(task) => self.record_claim(&mut data, task),
            Some(task) if has_started(task) => self.follow(&mut data, task),
            _ => {}
        }
        self.begin_handover(&mut data);
        Some(data)
    }

    /// The writes that bring the tasks in line with the record. A task that runs needs no further orders.
    pub(super) fn task_writes(&self, now: SystemTime, data: Option<&SlotData>) -> Vec<Write> {
        let mut writes = Vec::new();
        for task in self.wanted().filter(|task| !is_running(task)) {
            let updated = if is_tied(task) {
                match self.step(task, data) {
                    Some(Step::Copy) if has_caught_up(task) => self
                        .with_order(task, Step::Copy, data)
                        .or_else(|| with_news(task, data?, self.home(data?))),
                    Some(step) => self.with_order(task, step, data),
                    None => Some(rejected(now, task, data)),
                }
            } else if data.is_some_and(|data| needs_record(task, data)) {
                self.with_order(task, Step::Observe, data)
            } else {
                None
            };
            writes.extend(updated.map(|task| Write::UpdateTask(Box::new(task))));
        }
        writes
    }

    fn wanted(&self) -> impl DoubleEndedIterator<Item = &'a Task> {
        self.tasks.iter().copied().filter(|task| is_active(task))
    }

    fn first_record(&self, newest: Option<&Task>) -> Option<SlotData> {
        // The update that adds the label may be stopping the task that has the data.
        let running = self.tasks.iter().copied().rfind(|task| !is_tied(task) && is_running(task));
        let task = running.or(newest.filter(|task| is_tied(task) || has_started(task)))?;
        let mut data =
            SlotData { slot: self.name.clone(), copy_id: task.id.clone(), ..SlotData::default() };
        if !is_tied(task) {
            self.follow(&mut data, task);
        }
        Some(data)
    }

    /// Records where a task without the label runs. Whatever it finds there is the slot's data from now on.
    fn follow(&self, data: &mut SlotData, task: &Task) {
        if data.node_id != task.node_id || data.is_marked {
            data.copy_id.clone_from(&task.id);
            data.empty_start = empty_start(task, data);
        }
        self.settle(data, task);
        data.volume_names = names::mounted(task);
        data.is_marked = false;
        data.former_copy_ids.clear();
    }

    /// Applies the label that gives a copy up. The copy loses its ID, so that the label has an effect only once.
    fn give_up(&self, data: &mut SlotData) {
        let annotations = self.service.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
        let label = annotations.and_then(|annotations| annotations.labels.get(GIVE_UP));
        if !label.is_some_and(|ids| ids.split(',').any(|id| id == data.copy_id)) {
            return;
        }
        cancel_handover(data);
        let base = data.copy_id.split('-').next().unwrap_or_default();
        let renewed = format!("{base}-{}", data.epoch);
        data.former_copy_ids.push(std::mem::replace(&mut data.copy_id, renewed));
        data.is_marked = false;
        // If the node has returned in the meantime, the slot continues with what the node still has.
        let is_in_use = self.wanted().any(|task| task.node_id == data.node_id && has_started(task));
        let has_returned =
            self.home(data).is_some_and(|node| is_ready(node) || (is_in_use && !is_down(node)));
        if !has_returned {
            data.node_id.clear();
            data.volume_names.clear();
        }
    }

    /// Makes the receiver's copy the current one when it is complete, or ends a handover that can't succeed.
    fn end_handover(&self, data: &mut SlotData) {
        if data.receiver_task_id.is_empty() {
            return;
        }
        let is_needed_at_home = self.wanted().any(|task| task.node_id == data.node_id);
        let receiver = self.wanted().find(|task| task.id == data.receiver_task_id);
        let Some(receiver) = receiver.filter(|_| !is_needed_at_home) else {
            return cancel_handover(data);
        };
        if let Some(names) = completed(receiver, &receiver.id) {
            cancel_handover(data);
            data.copy_id.clone_from(&receiver.id);
            self.record_marks(data, receiver, names);
        }
    }

    /// Lets the newest task with the label choose the node of a slot without data, and records what it has marked.
    fn record_claim(&self, data: &mut SlotData, task: &Task) {
        if !has_data(data) {
            self.settle(data, task);
        }
        if task.node_id == data.node_id
            && let Some(names) = completed(task, &data.copy_id)
        {
            self.record_marks(data, task, names);
        }
    }

    /// Names the receiver of the volumes, once no task can write to them any more.
    fn begin_handover(&self, data: &mut SlotData) {
        let is_in_use =
            self.tasks.iter().any(|task| task.node_id == data.node_id && is_placed(task));
        if is_in_use || !data.receiver_task_id.is_empty() {
            return;
        }
        let is_copying = |task: &&Task| {
            is_tied(task) && !is_running(task) && self.step(task, Some(data)) == Some(Step::Copy)
        };
        if let Some(receiver) = self.wanted().rfind(is_copying) {
            data.receiver_task_id.clone_from(&receiver.id);
        }
    }

    fn record_marks(&self, data: &mut SlotData, task: &Task, names: &[String]) {
        self.settle(data, task);
        data.volume_names = names.to_vec();
        data.is_marked = true;
        data.former_copy_ids.clear();
    }

    fn settle(&self, data: &mut SlotData, task: &Task) {
        data.service_id.clone_from(&task.service_id);
        data.node_id.clone_from(&task.node_id);
        let description = self.home(data).and_then(|node| node.description.as_ref());
        if let Some(description) = description {
            data.hostname.clone_from(&description.hostname);
        }
    }

    /// The step of a task with the label; `None` if the task can't get the data on its node.
    fn step(&self, task: &Task, data: Option<&SlotData>) -> Option<Step> {
        if !is_placed(task) {
            let is_bound = data.is_some_and(|data| has_data(data) && !self.may_leave(data));
            return Some(if is_bound { Step::PlaceWithData } else { Step::PlaceAnywhere });
        }
        let data = data?;
        if task.node_id == data.node_id {
            return Some(if has_data(data) { Step::Use } else { Step::Claim });
        }
        if task.id == data.receiver_task_id {
            return Some(Step::TakeOver);
        }
        // After a cancelled handover the volumes may have changed, and a late report would not show that.
        let was_receiver =
            task.local_volumes.as_ref().is_some_and(|it| it.step() == Step::TakeOver);
        let may_copy = policy(self.service) == Some(VolumePolicy::Move) && has_data(data);
        (may_copy && !was_receiver).then_some(Step::Copy)
    }

    /// Whether the slot should take its data from its node: that is drained or excluded by constraints, and can send.
    fn may_leave(&self, data: &SlotData) -> bool {
        let Some(node) = self.home(data) else { return false };
        let spec = self.service.spec.as_ref().and_then(|spec| spec.task.as_ref());
        let placement = spec.and_then(|spec| spec.placement.as_ref());
        let constraints = placement.and_then(|it| constraint::parse(&it.constraints).ok());
        let mut constraints = constraints.unwrap_or_default();
        constraints.retain(|constraint| constraint.affinity_term().is_none());
        policy(self.service) == Some(VolumePolicy::Move)
            && (is_drained(node) || !constraint::matches(&constraints, node))
            && !is_down(node)
            && tracks_volumes(node)
    }

    /// The task with this order; `None` if it has the order already.
    fn with_order(&self, task: &Task, step: Step, data: Option<&SlotData>) -> Option<Task> {
        let order = VolumeOrder {
            step: step.into(),
            data: data.cloned(),
            mounted_names: names::mounted(task),
            // A user who removes a service and its volumes wants the next service of that name to start afresh.
            needs_data: data.is_some_and(|it| it.is_marked && it.service_id == self.service.id),
        };
        let order = Some(Box::new(order));
        (task.local_volumes != order).then(|| Task { local_volumes: order, ..task.clone() })
    }

    fn home(&self, data: &SlotData) -> Option<&'a Node> {
        self.tables.get::<Node>(&data.node_id).map(|node| &**node)
    }
}

pub(super) fn policy(service: &Service) -> Option<VolumePolicy> {
    VolumePolicy::of(service.spec.as_ref()?.annotations.as_ref())
}

/// Whether a task may have written to the slot's volumes.
pub(super) fn has_data(data: &SlotData) -> bool {
    !data.node_id.is_empty() && (data.is_marked || !data.volume_names.is_empty())
}

/// Whether a task without the label lacks the record: it may start on another node than the one with its data, or a
/// handover has begun or ended since it got the record, so that the volumes may have other names.
fn needs_record(task: &Task, data: &SlotData) -> bool {
    match task.local_volumes.as_ref().and_then(|order| order.data.as_ref()) {
        Some(known) => known.epoch != data.epoch || known.receiver_task_id != data.receiver_task_id,
        None => task.node_id != data.node_id && has_data(data),
    }
}

fn cancel_handover(data: &mut SlotData) {
    data.receiver_task_id.clear();
    data.epoch += 1;
}

/// The volumes of this copy, if the task's node has reported all of it.
fn completed<'a>(task: &'a Task, copy_id: &str) -> Option<&'a [String]> {
    let report =
        report(task).filter(|it| it.stage() == Stage::Complete && it.copy_id == copy_id)?;
    Some(&report.volume_names)
}

fn empty_start(task: &Task, before: &SlotData) -> Option<EmptyStart> {
    let report = report(task).filter(|report| !report.volume_names.is_empty())?;
    Some(EmptyStart {
        task_id: task.id.clone(),
        volume_names: report.volume_names.clone(),
        hostname: before.hostname.clone(),
    })
}

fn rejected(now: SystemTime, task: &Task, data: Option<&SlotData>) -> Task {
    let status = TaskStatus {
        state: TaskState::Rejected as i32,
        timestamp: Some(from_system_time(now)),
        err: format!("its data stays on node {}", data.map_or("", |data| &data.hostname)),
        ..task.status.clone().unwrap_or_default()
    };
    Task { status: Some(status), ..task.clone() }
}

fn has_started(task: &Task) -> bool {
    observed(task) >= TaskState::Starting as i32
}

fn is_running(task: &Task) -> bool {
    observed(task) == TaskState::Running as i32
}
