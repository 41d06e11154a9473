//! Simulates the agent's task handling: `swarm_task_rules::lifecycle` decides the next step, and each operation takes
//! time and sometimes fails.

use std::collections::BTreeSet;

use swarm_proto::v1::assignment::Item;
use swarm_proto::v1::assignment_change::AssignmentAction;
use swarm_proto::v1::assignments_message::Type;
use swarm_proto::v1::{AssignmentsMessage, Task, TaskState, task_spec};
use swarm_task_rules::lifecycle::{Operation, Step, failure, next};

use crate::checks::ports::published;
use crate::env::{Env, Timer};
use crate::options::Bug;
use crate::releases::BROKEN;
use crate::worker::{Driven, Worker};

impl Worker {
    /// Resumes a task from before the agent's start.
    pub(crate) fn resume(&mut self, env: &mut Env, task: Task) {
        let id = task.id.clone();
        let status = task.status.clone().unwrap_or_default();
        let Some(agent) = &mut self.agent else { return };
        // The manager may have missed the last report.
        agent.reports.report(&id, status.clone());
        agent.driven.insert(id.clone(), Driven { task, status, work: None });
        self.begin_fetch(env, &id);
        self.drive(env, &id);
    }

    /// Applies a message from the assignments stream.
    pub(crate) fn assign(&mut self, env: &mut Env, message: AssignmentsMessage) {
        let is_complete = message.r#type() == Type::Complete;
        let mut assigned = BTreeSet::new();
        let mut gone = BTreeSet::new();
        for change in message.changes {
            let action = change.action();
            let Some(Item::Task(task)) = change.assignment.and_then(|a| a.item) else { continue };
            if action == AssignmentAction::Remove {
                gone.insert(task.id);
                continue;
            }
            assigned.insert(task.id.clone());
            self.assign_task(env, task);
        }
        let Some(agent) = &self.agent else { return };
        if is_complete {
            gone.extend(agent.driven.keys().filter(|id| !assigned.contains(*id)).cloned());
        }
        for id in gone {
            self.drop_task(env, id);
        }
    }

    fn assign_task(&mut self, env: &mut Env, task: Task) {
        let id = task.id.clone();
        self.store_task(env, task);
        self.begin_fetch(env, &id);
    }

    fn store_task(&mut self, env: &mut Env, task: Task) {
        let Some(agent) = &mut self.agent else { return };
        let id = task.id.clone();
        match agent.driven.get_mut(&id) {
            Some(driven) => {
                // The managers may have been restored from a backup.
                let is_known = task.status.as_ref().is_some_and(|known| {
                    known.state == driven.status.state
                        && known.fetched_image == driven.status.fetched_image
                });
                if !is_known && env.options.bug != Some(Bug::KeepStatuses) {
                    agent.reports.report(&id, driven.status.clone());
                }
                let is_changed = driven.task.desired_state != task.desired_state
                    || driven.task.spec != task.spec;
                driven.task = task;
                if !is_changed {
                    return;
                }
                driven.work = None;
                if driven.task.desired_state() >= TaskState::Shutdown {
                    env.checks.stop(env.now, &driven.task);
                }
            }
            None => {
                let status = task.status.clone().unwrap_or_default();
                agent.driven.insert(id.clone(), Driven { task: task.clone(), status, work: None });
                self.record(task);
            }
        }
        self.drive(env, &id);
    }

    fn record(&mut self, task: Task) {
        let id = task.id.clone();
        let before = self.records.insert(id.clone(), task);
        self.older.insert(id, before);
    }

    /// Drops a task that is no longer assigned: its container is stopped and removed, and then the task is forgotten.
    fn drop_task(&mut self, env: &mut Env, id: String) {
        let Some(agent) = &mut self.agent else { return };
        let Some(dropped) = agent.driven.remove(&id) else { return };
        env.checks.stop(env.now, &dropped.task);
        agent.work_last += 1;
        let work = agent.work_last;
        agent.removals.insert(work, id);
        let pause = env.random.millis(1, 500);
        self.timer(env, pause, Timer::Work(work));
    }

    /// Advances a task until it has to wait for an operation or for the manager.
    fn drive(&mut self, env: &mut Env, id: &str) {
        loop {
            let Some(agent) = &mut self.agent else { return };
            let Some(driven) = agent.driven.get_mut(id).filter(|d| d.work.is_none()) else {
                return;
            };
            match next(driven.status.state(), driven.task.desired_state()) {
                Step::Rest => return,
                Step::Advance(state, message) => self.enter(env, id, state, message),
                Step::Run(operation, state, message) => {
                    agent.work_last += 1;
                    let work = agent.work_last;
                    driven.work = Some((work, operation, state, message));
                    if operation == Operation::Wait {
                        // Ends with the container, which may have ended before the agent watched it.
                        let is_job = driven.task.job_iteration.is_some();
                        if !self.engine.is_running(id) {
                            self.finish(env, id, false);
                            continue;
                        }
                        if is_job {
                            let pause = env.random.millis(50, 3000);
                            self.timer(env, pause, Timer::Work(work));
                        }
                        return;
                    }
                    let pause = env.random.millis(5, 1500);
                    return self.timer(env, pause, Timer::Work(work));
                }
            }
        }
    }

    /// An operation has finished: applies its effect.
    pub(crate) fn finish_work(&mut self, env: &mut Env, work: u64) {
        let Some(agent) = &mut self.agent else { return };
        if let Some(id) = agent.fetches.remove(&work) {
            return self.finish_fetch(env, &id);
        }
        if let Some(id) = agent.removals.remove(&work) {
            if !agent.driven.contains_key(&id) {
                agent.reports.forget(&id);
                self.engine.remove(&id);
                self.records.remove(&id);
                self.older.remove(&id);
            }
            return;
        }
        let at_work = |driven: &Driven| driven.work.is_some_and(|(number, ..)| number == work);
        let found = agent.driven.iter().find(|(_, driven)| at_work(driven));
        let Some((id, operation, ports, never)) = found.and_then(|(id, driven)| {
            let ports = published(&driven.task).collect::<Vec<_>>();
            driven.work.map(|(_, operation, ..)| {
                (id.clone(), operation, ports, never_succeeds(&driven.task, operation))
            })
        }) else {
            return;
        };
        let fails = never || env.has_faults && env.random.chance(30);
        let is_done = match operation {
            Operation::Prepare if !fails => {
                self.engine.prepare(&id, ports);
                true
            }
            Operation::Start if !fails => self.start_container(env, &id, ports),
            Operation::Wait => {
                self.engine.stop(&id);
                !fails
            }
            Operation::Shutdown => {
                self.engine.stop(&id);
                true
            }
            _ => false,
        };
        self.finish(env, &id, is_done);
        self.drive(env, &id);
        self.report(env);
    }

    fn start_container(&mut self, env: &mut Env, id: &str, ports: Vec<u32>) -> bool {
        let alone = env.checks.running.start(id, self.id);
        env.checks.expect(alone);
        self.engine.prepare(id, ports);
        // A port in use is refused here, which is not a violation: after a power cut, an agent without a connection to
        // a manager relies on task records that may be outdated.
        self.engine.start(id).is_ok()
    }

    /// A container exits by itself, if it is running.
    pub(crate) fn container_dies(&mut self, env: &mut Env, id: &str) {
        self.engine.stop(id);
        let Some(agent) = &self.agent else { return };
        let waits = |driven: &Driven| matches!(driven.work, Some((_, Operation::Wait, ..)));
        if agent.driven.get(id).is_some_and(waits) {
            self.finish(env, id, false);
            self.drive(env, id);
            self.report(env);
        }
    }

    fn finish(&mut self, env: &mut Env, id: &str, is_done: bool) {
        let Some(agent) = &mut self.agent else { return };
        let Some(driven) = agent.driven.get_mut(id) else { return };
        let Some((_, _, state, message)) = driven.work.take() else { return };
        let (state, message) =
            if is_done { (state, message) } else { (failure(driven.status.state()), "failed") };
        self.enter(env, id, state, message);
    }

    /// Changes the task's state: first in the record, then in the reports to the manager.
    fn enter(&mut self, env: &mut Env, id: &str, state: TaskState, message: &str) {
        let worker = self.id;
        let Some(agent) = &mut self.agent else { return };
        let Some(driven) = agent.driven.get_mut(id) else { return };
        env.note(format_args!(
            "worker {worker} task {} {}",
            &id[..6.min(id.len())],
            state.as_str_name()
        ));
        driven.status.set_state(state);
        driven.status.message = message.to_owned();
        if state == TaskState::Running && !driven.task.networks.is_empty() {
            driven.status.dns_names = vec![id.to_owned()];
        }
        let task = Task { status: Some(driven.status.clone()), ..driven.task.clone() };
        agent.reports.report(id, driven.status.clone());
        self.record(task);
    }
}

/// Whether the task's image does not exist, or its program exits immediately.
fn never_succeeds(task: &Task, operation: Operation) -> bool {
    let Some(task_spec::Runtime::Container(container)) = task.runtime() else {
        return false;
    };
    match operation {
        Operation::Prepare => container.image.starts_with("absent:"),
        Operation::Start => {
            container.image.starts_with("broken:")
                || container.local_image.as_ref().is_some_and(|it| it.id.starts_with(BROKEN))
        }
        _ => false,
    }
}
