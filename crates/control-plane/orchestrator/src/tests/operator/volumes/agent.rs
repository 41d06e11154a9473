//! The agents: they take tasks through the steps of `agent::container::local_volumes`, with disks in memory.

use swarm_proto::timestamp::from_system_time;
use swarm_proto::v1::volume_order::Step;
use swarm_proto::v1::volume_report::Stage;
use swarm_proto::v1::{Node, Task, TaskState, VolumeReport, node_status};
use swarm_slot_copies::leader::{has_caught_up, permit};
use swarm_slot_copies::node::{Conflict, Order, census};
use swarm_task_rules::labels::VolumePolicy;
use swarm_task_rules::labels::volumes::{GIVE_UP, local_mounts};

use super::machine::{Container, Link, Stored};
use super::{Model, error_of};
use crate::task::is_runnable;
use crate::tests::world::node;

/// Why a task gets no further.
enum Failure {
    Temporary(String),
    Fatal(String),
}

impl From<String> for Failure {
    fn from(reason: String) -> Self {
        Self::Temporary(reason)
    }
}

impl From<Conflict> for Failure {
    fn from(conflict: Conflict) -> Self {
        Self::Temporary(conflict.to_string())
    }
}

impl Model {
    /// Lets a machine join as a new node.
    pub(super) fn join(&mut self, index: usize) {
        self.serial += 1;
        let machine = &mut self.machines[index];
        machine.node_id = format!("{}n{}", machine.hostname, self.serial);
        machine.containers.clear();
        self.world.create(node(&machine.node_id));
        self.register(index);
    }

    pub(super) fn register(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        machine.link = Link::Registered;
        let restore_count = self.world.tables.cluster().expect("a cluster").restore_count;
        self.world.change::<Node>(&machine.node_id, |node| {
            let status = node.status.insert(Default::default());
            status.set_state(node_status::State::Ready);
            status.restore_count = restore_count;
            let description = node.description.get_or_insert_default();
            description.hostname.clone_from(&machine.hostname);
            description.volume_census = Some(Box::new(census(&machine.volumes())));
            description.state_level();
        });
    }

    /// Lets an agent take one step with each task. Any machine is interrupted after this many changes of its disk.
    pub(super) fn step(&mut self, index: usize, changes_left: Option<usize>) {
        self.notice_adoptions();
        self.machines.iter_mut().for_each(|machine| machine.changes_left = changes_left);
        // Containers also run on a machine that is cut off.
        for container in self.machines[index].containers.clone().values() {
            self.write(index, container);
        }
        match self.machines[index].link {
            Link::Down => return,
            Link::Connecting => self.register(index),
            Link::Registered => self.follow_assignments(index),
        }
        self.world.plan();
    }

    fn follow_assignments(&mut self, index: usize) {
        let unfinished = TaskState::Assigned..=TaskState::Running;
        let tasks = self.world.tables.tasks_by_node(&self.machines[index].node_id);
        let tasks: Vec<_> = tasks.filter(|it| unfinished.contains(&it.state())).cloned().collect();
        self.machines[index]
            .containers
            .retain(|id, _| tasks.iter().any(|it| it.id == *id && is_runnable(it)));
        for task in tasks {
            match self.advance(index, &task) {
                Ok(()) => {}
                Err(Failure::Temporary(reason)) => self.set_state(&task, None, &reason),
                Err(Failure::Fatal(reason)) => {
                    self.set_state(&task, Some(TaskState::Failed), &reason)
                }
            }
        }
    }

    fn advance(&mut self, index: usize, task: &Task) -> Result<(), Failure> {
        let order = Order::from(task.local_volumes.as_deref().cloned().unwrap_or_default());
        if task.job_iteration.is_some() && task.desired_state() <= TaskState::Complete {
            if task.desired_state() == TaskState::Complete {
                let names = self.do_job(index, task, &order).map_err(fatal)?;
                self.report(task, Stage::Complete, &task.id, names);
                self.set_state(task, Some(TaskState::Complete), "");
            }
        } else if !is_runnable(task) {
            self.set_state(task, Some(TaskState::Shutdown), "");
        } else if self.machines[index].containers.contains_key(&task.id) {
            if task.state() < TaskState::Running {
                self.set_state(task, Some(TaskState::Running), "");
            }
        } else if task.is_running() {
            return Err(fatal("the container is gone"));
        } else {
            match order.step {
                Step::Observe if !has_label(task) => self.run_untied(index, task, &order)?,
                Step::Claim | Step::Use => self.run_tied(index, task, &order)?,
                Step::Copy if has_caught_up(task) => {}
                Step::Copy | Step::TakeOver => self.pass(index, task, &order)?,
                _ => return Err(order.reason.into()),
            }
        }
        Ok(())
    }

    fn run_untied(&mut self, index: usize, task: &Task, order: &Order) -> Result<(), Failure> {
        let machine = &mut self.machines[index];
        if order.data.node_id == machine.node_id {
            machine.apply(machine.inventory(order).restoration()?)?;
        }
        self.create_volumes(index, task);
        // A backup from before the label does not tie a task without it.
        if self.writes.was_restored {
            self.release(&slot_of(task));
        }
        self.start(index, task, true);
        Ok(())
    }

    fn run_tied(&mut self, index: usize, task: &Task, order: &Order) -> Result<(), Failure> {
        let machine = &mut self.machines[index];
        machine.apply(machine.inventory(order).preparation()?.changes)?;
        self.create_volumes(index, task);
        let machine = &mut self.machines[index];
        let (changes, names) = machine.inventory(order).marking()?;
        machine.apply(changes)?;
        let has_predecessor =
            has_label(task) && machine.containers.values().any(|it| it.slot == order.data.slot);
        self.report(task, Stage::Complete, &order.data.copy_id, names);
        self.start(index, task, order.allows_start() && !has_predecessor);
        Ok(())
    }

    fn create_volumes(&mut self, index: usize, task: &Task) {
        for name in names_of(task) {
            self.machines[index].disk.entry(name).or_default();
        }
    }

    fn start(&mut self, index: usize, task: &Task, may_start: bool) {
        if task.state() < TaskState::Ready
            || !may_start
            || task.desired_state() != TaskState::Running
        {
            return self.set_state(task, Some(TaskState::Ready), "");
        }
        let container =
            Container { slot: slot_of(task), names: names_of(task), is_protected: has_label(task) };
        // The first task without the label must still find the data.
        self.read(index, &container);
        if !container.is_protected {
            self.release(&container.slot);
        }
        self.write(index, &container);
        self.machines[index].containers.insert(task.id.clone(), container);
        self.set_state(task, Some(TaskState::Running), "");
    }

    /// One pass of a move. A complete copy is reported in a step of its own, so that faults can come in between.
    fn pass(&mut self, index: usize, task: &Task, order: &Order) -> Result<(), Failure> {
        let machine = &mut self.machines[index];
        if let Some(names) = machine.inventory(order).received(&task.id) {
            self.report(task, Stage::Complete, &task.id, names);
            return Ok(());
        }
        machine.apply(machine.inventory(order).make_room(&task.id).map_err(fatal)?)?;
        let source = self.ship(task, order)?;
        let shipped = self.machines[source].inventory(order).shipment()?.volumes;
        let names: Vec<_> = shipped.keys().cloned().collect();
        let arrival =
            self.machines[index].inventory(order).arrival(&task.id, &names).map_err(fatal)?;
        if order.step == Step::Copy {
            self.report(task, Stage::CaughtUp, "", Vec::new());
            return Ok(());
        }
        self.machines[index].apply(arrival.changes).map_err(fatal)?;
        for (name, volume) in arrival.volumes {
            self.machines[index].count_change()?;
            let writes = self.machines[source].disk[&shipped[&name]].writes.clone();
            self.machines[index].insert(volume.name, Stored { marks: volume.marks, writes });
        }
        // The slot has no volume left to receive.
        if self.machines[index].inventory(order).received(&task.id).is_none() {
            self.report(task, Stage::Complete, &task.id, Vec::new());
        }
        Ok(())
    }

    /// Gets the volumes ready on the machine that has them, and returns its index.
    fn ship(&mut self, task: &Task, order: &Order) -> Result<usize, Failure> {
        let holder = &order.data.node_id;
        let source = self
            .machines
            .iter()
            .position(|it| it.node_id == *holder && it.link == Link::Registered);
        let source =
            source.ok_or_else(|| format!("add the label {GIVE_UP}={}", order.data.copy_id))?;
        permit(&self.world.tables, &task.id, &task.node_id, holder).ok_or("denied".to_owned())?;
        let machine = &mut self.machines[source];
        let is_final = order.step == Step::TakeOver;
        let refused = if is_final { Failure::Fatal } else { Failure::Temporary };
        let shipment = machine.inventory(order).shipment().map_err(|it| refused(it.to_string()))?;
        for user in shipment.volumes.values().flat_map(|name| machine.users(name)) {
            if !order.records().any(|data| data.slot == user.slot) {
                return Err(refused(format!("in use by {}", user.slot)));
            } else if is_final {
                return Err(format!("{} is stopping", user.slot).into());
            }
        }
        machine.apply(shipment.changes)?;
        Ok(source)
    }

    fn set_state(&mut self, task: &Task, new: Option<TaskState>, err: &str) {
        let new = new.unwrap_or(task.state());
        if new == task.state() && err == error_of(task) {
            return;
        }
        let now = from_system_time(self.world.now);
        self.world.change::<Task>(&task.id, |task| {
            let status = task.status.get_or_insert_default();
            status.set_state(new);
            status.err = err.to_owned();
            status.timestamp = Some(now);
            status.image.get_or_insert_default();
        });
    }

    fn report(&mut self, task: &Task, stage: Stage, copy_id: &str, volume_names: Vec<String>) {
        let report = VolumeReport {
            stage: stage.into(),
            copy_id: copy_id.into(),
            volume_names,
            ..VolumeReport::default()
        };
        self.world.change::<Task>(&task.id, |task| {
            let status = task.status.get_or_insert_default();
            status.local_volumes = Some(Box::new(report));
            status.image.get_or_insert_default();
        });
    }
}

pub(super) fn slot_of(task: &Task) -> String {
    format!("{}.{}", task.service_annotations.as_ref().map_or("", |it| &it.name), task.slot)
}

fn names_of(task: &Task) -> Vec<String> {
    let mounts = task.spec.iter().flat_map(|spec| local_mounts(spec));
    mounts.map(|mount| mount.source.replace("{{.Task.Slot}}", &task.slot.to_string())).collect()
}

fn has_label(task: &Task) -> bool {
    VolumePolicy::of(task.service_annotations.as_ref()).is_some()
}

fn fatal(reason: impl ToString) -> Failure {
    Failure::Fatal(reason.to_string())
}
