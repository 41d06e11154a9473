//! The steps of an update's workers.
//!
//! ```text
//! Idle ─► new task, old one shut down (stop-first) ─────────────────────────► Starting ─► Delaying ─► Idle …
//!      ─► new task (start-first) ─► Placing ─► it has a node ───────────────► Starting: runs, old one shut down
//!                                      └─► refused for what the old one has: old one shut down ─► Starting
//! ```
//!
//! An old task that runs is shut down through a `prepull`, when the new task's node has the image.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use swarm_proto::id::TaskId;
use swarm_proto::timestamp::to_duration;
use swarm_proto::v1::update_config::UpdateOrder;
use swarm_proto::v1::{Node, Placement, Service, Task, TaskState};
use swarm_scheduler::affinity;
use swarm_store::{PORTION, Tables};

use super::capacity;
use super::rollout::{REFUSED_MIN, Rollout, Worker};
use super::stranded::{is_stranded, postpone, takes_tasks};
use crate::dirty::{has_cluster_volumes, is_dirty, is_of_current_version};
use crate::members::{self, Stop};
use crate::orchestrator::duplicates::prefers_original;
use crate::plan::Plan;
use crate::prepull::{self, Prepull};
use crate::restart::Restarts;
use crate::restart::policy::updatable;
use crate::slot::SlotKey;
use crate::task::{has_ended_by_itself, is_runnable};

impl Rollout {
    /// Proceeds with one step of a worker. Returns its next state, and whether it has to wait there.
    pub(super) fn advance(
        &mut self,
        plan: &mut Plan,
        restarts: &mut Restarts,
        service: &Service,
        worker: Worker,
        is_freeing: bool,
    ) -> (Worker, bool) {
        match worker {
            Worker::Idle if plan.len() >= PORTION => {
                self.is_behind = !self.queue.is_empty();
                (Worker::Idle, true)
            }
            Worker::Idle if !self.may_begin(plan) => (Worker::Idle, true),
            Worker::Idle => match self.next_slot(plan, service) {
                None => (Worker::Idle, true),
                Some(slot) => (self.begin(plan, restarts, service, slot), false),
            },
            Worker::Placing { slot, task, .. } | Worker::Starting { slot, task }
                if self.must_yield(&plan.tables, &slot, &task) =>
            {
                self.yield_turn(plan, restarts, slot, &task);
                (Worker::Idle, false)
            }
            Worker::Placing { slot, task, refused_at } => {
                let place = (slot, task, refused_at);
                self.watch_placing(plan, restarts, service, place, is_freeing)
            }
            Worker::Starting { slot, task } => {
                self.watch_start(plan, restarts, service, slot, task)
            }
            Worker::Delaying { until } if plan.now < until => (Worker::Delaying { until }, true),
            Worker::Delaying { .. } => (Worker::Idle, false),
        }
    }

    /// Whether one more slot may lose its old task. Slots that no node could take before the update, or the same number
    /// of other slots, don't count: otherwise the rest of the service would wait for a lost node.
    fn may_begin(&self, plan: &Plan) -> bool {
        if self.workers.len() <= self.parallelism {
            return true;
        }
        let is_waiting = |worker: &&Worker| {
            let Worker::Starting { task, .. } = worker else { return false };
            plan.tables.get::<Task>(task).is_some_and(|task| is_refused(task))
        };
        let busy = self.workers.iter().filter(|worker| !matches!(worker, Worker::Idle)).count();
        let excused = self.workers.iter().filter(is_waiting).take(self.unplaced).count();
        busy - excused < self.parallelism
    }

    /// Takes the next slot from the queue, unless it has to wait for other members or for the trial.
    fn next_slot(&mut self, plan: &Plan, service: &Service) -> Option<SlotKey> {
        members::primary::postpone(&plan.tables, &mut self.queue);
        postpone(&plan.tables, &mut self.queue);
        self.spare_members(plan, service)?;
        let slot = self.queue.front()?;
        if let Some(trial) = &mut self.trial {
            let is_new =
                |task: &Arc<Task>| is_runnable(task) && is_of_current_version(service, task);
            let has_begun = slot.tasks(&plan.tables).iter().any(is_new);
            if has_begun || !keeps_running(&plan.tables, slot, "") {
                // This slot is a part of the trial already, or has nothing to lose. It still counts for the others.
                trial.recount();
            } else if trial.is_awaited {
                return None;
            } else {
                let admission = trial.admit(plan.now, &plan.tables, service);
                self.heed(admission).then_some(())?;
            }
        }
        self.queue.pop_front()
    }

    /// If the next slot has to wait for other [`members`], puts one in front that loses nothing. `None` if there is none.
    fn spare_members(&mut self, plan: &Plan, service: &Service) -> Option<()> {
        let Plan { now, tables, .. } = plan;
        let next = self.queue.front()?.number;
        let Some(hold) = members::hold(*now, tables, service, next, Stop::Update) else {
            return Some(());
        };
        let loses_nothing = |slot: &SlotKey| {
            // Such a slot would yield its turn, and get it again at once.
            let would_yield = is_stranded(tables, slot) && keeps_running(tables, slot, "");
            !is_slot_dirty(tables, service, &updatable(tables, service, &slot.tasks(tables)))
                || (members::is_broken(*now, tables, service, slot.number) && !would_yield)
        };
        let Some(position) = self.queue.iter().position(loses_nothing) else {
            self.hold = Some((hold, members::next_check(*now)));
            return None;
        };
        let slot = self.queue.remove(position)?;
        self.queue.push_front(slot);
        Some(())
    }

    /// Whether a slot is [stranded](super::stranded) while another one could proceed.
    fn must_yield(&mut self, tables: &Tables, slot: &SlotKey, task_id: &str) -> bool {
        tables.get::<Task>(task_id).is_some_and(|task| is_runnable(task) && is_refused(task))
            && is_stranded(tables, slot)
            && postpone(tables, &mut self.queue)
    }

    fn yield_turn(
        &mut self,
        plan: &mut Plan,
        restarts: &mut Restarts,
        slot: SlotKey,
        task_id: &str,
    ) {
        let Some(new) = plan.tables.get::<Task>(task_id).cloned() else { return };
        if keeps_running(&plan.tables, &slot, task_id) {
            restarts.forget(task_id);
            prepull::cancel(plan, &new);
            self.queue.push_back(slot);
        } else if new.desired_state() == TaskState::Ready {
            // No worker will watch this slot any more, so the task must start by itself once it gets a node.
            restarts.delay_start(plan, task_id, self.config.order(), Duration::ZERO);
        }
    }

    /// The state after a slot: the delay, unless no slot is left to delay.
    fn delay_next(&self, now: SystemTime) -> Worker {
        let delay = self.config.delay.as_ref().map_or_default(to_duration);
        if delay.is_zero() || self.queue.is_empty() {
            Worker::Idle
        } else {
            Worker::Delaying { until: now + delay }
        }
    }

    fn begin(
        &mut self,
        plan: &mut Plan,
        restarts: &mut Restarts,
        service: &Service,
        slot: SlotKey,
    ) -> Worker {
        let tasks = updatable(&plan.tables, service, &slot.tasks(&plan.tables));
        // The task of a global service is updated when its node takes tasks again.
        if !slot.node_id.is_empty() && !takes_tasks(&plan.tables, &slot.node_id) {
            return Worker::Idle;
        }
        // A drain or an earlier update may have given the slot a successor, which can serve as this update's new task.
        if let Some(Prepull { new, .. }) = Prepull::among(&plan.tables, &tasks) {
            // A failure from before this update says nothing about it.
            if new.has_ended() || is_task_dirty(&plan.tables, service, &new) {
                prepull::cancel(plan, &new);
                // The cancelled successor is no longer updatable, so the second call finds the old task without it.
                return self.begin(plan, restarts, service, slot);
            }
            self.failures.watch(new.task_id());
            return Worker::Starting { slot, task: new.task_id() };
        }
        if !is_slot_dirty(&plan.tables, service, &tasks) {
            // The task ended before its slot's turn: its replacement is already up to date, and needs no restart delay.
            let restarted = tasks.iter().find(|task| restarts.is_delayed(&task.id)).cloned();
            let Some(restarted) = restarted else { return Worker::Idle };
            self.failures.watch(restarted.task_id());
            return self.adopt(plan, restarts, slot, &tasks, &restarted);
        }
        let clean =
            |task: &&Arc<Task>| !is_task_dirty(&plan.tables, service, task) && is_runnable(task);
        // Prefer a task with desired state RUNNING to one that is only being prepared.
        if let Some(existing) =
            tasks.iter().filter(clean).max_by_key(|task| task.desired_state).cloned()
        {
            return self.adopt(plan, restarts, slot, &tasks, &existing);
        }
        // With desired state READY, the task gets a node and its image, but does not start before the order allows.
        let new = Task {
            desired_state: TaskState::Ready.into(),
            ..restarts.new_task(plan, service, &slot)
        };
        let id = new.id.clone();
        self.failures.watch(id.clone().into());
        plan.create_task(new);
        // Start-first needs a running task to keep. A slot without one has nothing to lose, and stops first.
        let order = if self.is_start_first() && keep_one(plan, &tasks) {
            if may_conflict(service) {
                // The old task may hold what the new one needs. Only the scheduler's answer shows whether both fit.
                return Worker::Placing { slot, task: id.into(), refused_at: None };
            }
            UpdateOrder::StartFirst
        } else if begin_prepull(plan, restarts, &tasks, &id) {
            return Worker::Starting { slot, task: id.into() };
        } else {
            shut_down(plan, &tasks);
            UpdateOrder::StopFirst
        };
        // The restart delay is for failures, so this start waits only for the tasks that must stop first.
        restarts.delay_start(plan, &id, order, Duration::ZERO);
        Worker::Starting { slot, task: id.into() }
    }

    /// Continues with an up-to-date task that the slot already has.
    fn adopt(
        &mut self,
        plan: &mut Plan,
        restarts: &mut Restarts,
        slot: SlotKey,
        tasks: &[Arc<Task>],
        existing: &Arc<Task>,
    ) -> Worker {
        let others: Vec<_> = tasks.iter().filter(|task| task.id != existing.id).cloned().collect();
        if self.is_start_first() && keep_one(plan, &others) {
            return Worker::Placing { slot, task: existing.task_id(), refused_at: None };
        }
        shut_down(plan, &others);
        if existing.desired_state() < TaskState::Running {
            restarts.delay_start(plan, &existing.id, UpdateOrder::StopFirst, Duration::ZERO);
        }
        Worker::Starting { slot, task: existing.task_id() }
    }

    /// Starts a new task once it has a node. Shuts down the slot's other tasks if they occupy what it needs.
    fn watch_placing(
        &mut self,
        plan: &mut Plan,
        restarts: &mut Restarts,
        service: &Service,
        (slot, task, refused_at): (SlotKey, TaskId, Option<SystemTime>),
        is_freeing: bool,
    ) -> (Worker, bool) {
        let Some(new) = plan.tables.get::<Task>(&task).cloned() else {
            return (self.delay_next(plan.now), false);
        };
        // The wait for a node only decides whether the old task must stop first, so the wait ends with the old task.
        let is_alone = !keeps_running(&plan.tables, &slot, &task);
        if new.state() >= TaskState::Assigned || !is_runnable(&new) || is_alone {
            if new.desired_state() < TaskState::Running {
                restarts.delay_start(plan, &task, UpdateOrder::StartFirst, Duration::ZERO);
            }
            return (Worker::Starting { slot, task }, false);
        }
        let mut others = slot.tasks(&plan.tables);
        others.retain(|other| other.id != task);
        let conflict = capacity::held_by_others(&plan.tables, service, &new, &others);
        // Stopping the old task interrupts the slot, so the old task stays while other tasks may still make room.
        let Some(conflict) = conflict.filter(|_| !is_freeing) else {
            return (Worker::Placing { slot, task, refused_at: None }, true);
        };
        let at = refused_at.unwrap_or(plan.now);
        if plan.now < at + REFUSED_MIN {
            return (Worker::Placing { slot, task, refused_at: Some(at) }, true);
        }
        self.stopped_first.insert(slot.clone(), conflict);
        // A prepull holds back only a task with desired state READY. An adopted task may already be allowed to run.
        let is_ready = new.desired_state() == TaskState::Ready;
        if !is_ready || !begin_prepull(plan, restarts, &others, &task) {
            shut_down(plan, &others);
            restarts.delay_start(plan, &task, UpdateOrder::StopFirst, Duration::ZERO);
        }
        (Worker::Starting { slot, task }, false)
    }

    /// Whether a task of the service is starting or stopping, which may free capacity.
    pub(super) fn is_freeing_capacity(&self, plan: &Plan, service: &Service) -> bool {
        let coming_up = TaskState::Assigned..TaskState::Running;
        let is_coming_up = |worker: &Worker| {
            let Worker::Starting { task, .. } = worker else { return false };
            let task = plan.tables.get::<Task>(task);
            task.is_some_and(|task| is_runnable(task) && coming_up.contains(&task.state()))
        };
        self.workers.iter().any(is_coming_up)
            || capacity::is_freeing_capacity(&plan.tables, &service.id)
    }

    fn watch_start(
        &mut self,
        plan: &mut Plan,
        restarts: &mut Restarts,
        service: &Service,
        slot: SlotKey,
        task: TaskId,
    ) -> (Worker, bool) {
        let Some(new) = plan.tables.get::<Task>(&task).cloned() else {
            // A successor that was given up for another member leaves no trace if it had no node.
            if members::has_members(service) {
                self.queue.push_back(slot);
            }
            return (self.delay_next(plan.now), false);
        };
        let state = new.state();
        // If the task's node was lost before the task started, nobody may ever report on it. If the task was stopped
        // beside its predecessor, its replacement has to pass the trial. So check the slot again.
        let was_stopped = !is_runnable(&new) || new.has_ended();
        let has_predecessor = self.is_start_first() && keeps_running(&plan.tables, &slot, &task);
        if was_stopped
            && !has_ended_by_itself(&new)
            && (state < TaskState::Running || has_predecessor)
        {
            self.queue.push_back(slot);
            return (self.delay_next(plan.now), false);
        }
        if new.has_ended() {
            if members::hold(plan.now, &plan.tables, service, slot.number, Stop::Update).is_some() {
                if Prepull::to(&plan.tables, &new).is_some() {
                    prepull::cancel(plan, &new);
                }
                self.queue.push_back(slot);
                return (self.delay_next(plan.now), false);
            }
            // If the task is a successor, the update has counted its failure and goes on, so the old task has to go.
            prepull::release(plan, restarts, &new);
        }
        if restarts.is_delayed(&task) || state < TaskState::Running {
            return (Worker::Starting { slot, task }, true);
        }
        self.failures.came_up(&task, plan.now);
        if new.is_running() && is_runnable(&new) && self.is_start_first() {
            if let Some(trial) =
                self.trial.as_mut().filter(|_| keeps_running(&plan.tables, &slot, &task))
            {
                let admission = trial.admit_stop(plan.now, &plan.tables, service);
                if !self.heed(admission) {
                    return (Worker::Starting { slot, task }, true);
                }
            }
            let others: Vec<_> =
                slot.tasks(&plan.tables).into_iter().filter(|other| other.id != task).collect();
            shut_down(plan, &others);
        }
        (self.delay_next(plan.now), false)
    }
}

/// Whether the task waits for a reason: no node can take it, it has no address, or its service waits for others.
pub(crate) fn is_refused(task: &Task) -> bool {
    task.state() <= TaskState::Pending && !task.error().is_empty()
}

/// Whether two tasks of a slot may prevent each other from running.
fn may_conflict(service: &Service) -> bool {
    let endpoint = service.endpoint_spec();
    let task = service.task_spec();
    let resources = task.and_then(|task| task.resources.as_ref()?.reservations.as_ref());
    endpoint.is_some_and(|endpoint| !endpoint.ports.is_empty())
        || resources.is_some_and(|reserved| !reserved.generic.is_empty())
        || has_cluster_volumes(service)
        || service
            .placement()
            .is_some_and(|placement| placement.max_replicas > 0 || affinity::is_required(placement))
}

/// Lets a new task wait for its image, if only one of the `others` in its slot should run, and that one is worth keeping.
fn begin_prepull(
    plan: &mut Plan,
    restarts: &mut Restarts,
    others: &[Arc<Task>],
    new_id: &str,
) -> bool {
    let runnable: Vec<_> = others.iter().filter(|task| is_runnable(task)).collect();
    match runnable[..] {
        [old] if prepull::may_keep(&plan.tables, old) => {
            prepull::begin(plan, restarts, old, new_id);
            true
        }
        _ => false,
    }
}

/// Shuts down those of `tasks` that should run.
fn shut_down(plan: &mut Plan, tasks: &[Arc<Task>]) {
    for task in tasks.iter().filter(|task| is_runnable(task)) {
        plan.desire(&task.id, TaskState::Shutdown);
    }
}

/// Shuts down all of `tasks` except one that is running; returns whether there is one.
fn keep_one(plan: &mut Plan, tasks: &[Arc<Task>]) -> bool {
    let Some(kept) = tasks.iter().find(|task| task.is_running()) else { return false };
    let others: Vec<_> = tasks.iter().filter(|task| task.id != kept.id).cloned().collect();
    shut_down(plan, &others);
    true
}

/// Whether a slot has a task, other than `except`, that runs and should.
pub(super) fn keeps_running(tables: &Tables, slot: &SlotKey, except: &str) -> bool {
    slot.tasks(tables)
        .iter()
        .any(|task| task.id != except && task.is_running() && is_runnable(task))
}

/// Whether a slot needs an update: it has several tasks or an outdated one. If the service prefers returning tasks, it
/// may have several up-to-date tasks for a while.
pub(crate) fn is_slot_dirty(tables: &Tables, service: &Service, slot: &[Arc<Task>]) -> bool {
    (slot.len() > 1 && !prefers_original(service))
        || slot.iter().any(|task| is_task_dirty(tables, service, task))
}

fn is_task_dirty(tables: &Tables, service: &Service, task: &Task) -> bool {
    is_dirty(service, task, tables.get::<Node>(&task.node_id).map(|node| &**node))
        || violates_affinity(tables, service, task)
}

/// Whether a task violates affinity constraints that are newer than the task. A task that was created with the current
/// ones stays where it is, even if other services have moved since or other parts of its own service change.
fn violates_affinity(tables: &Tables, service: &Service, task: &Task) -> bool {
    let none = Placement::default();
    let old_placement = task.placement().unwrap_or(&none);
    task.spec_version != service.spec_version
        && !task.node_id.is_empty()
        && service.placement().is_some_and(|placement| {
            !affinity::requires_the_same(placement, old_placement)
                && !affinity::suits(tables, placement, task)
        })
}
