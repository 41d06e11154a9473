//! What an operator does to services with data, and what happens to the machines meanwhile.

use std::time::Duration;

use proptest::prelude::*;
use proptest::sample::select;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::update_config::UpdateOrder;
use swarm_proto::v1::{
    Cluster, Mount, Node, Service, ServiceSpec, TaskState, UpdateConfig, mount, node_status,
};
use swarm_task_rules::labels::backup::{BACKUP, RESTORE};
use swarm_task_rules::labels::volumes::{GIVE_UP, VOLUMES};

use super::agent::slot_of;
use super::copies::Choice;
use super::machine::Link;
use super::{MACHINES, Model, error_of};
use crate::options::scale::set_replicas;
use crate::revise;

pub(super) const SERVICES: [Name; 2] = ["db", "web"];

type Name = &'static str;

/// The volumes that a service mounts: one for each slot, one that all slots on a machine share, or both.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mounts {
    Own,
    Shared,
    Both,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Deployment {
    pub(super) label: Option<&'static str>,
    pub(super) mounts: Mounts,
    pub(super) replicas: u64,
    pub(super) order: UpdateOrder,
}

/// The numbers are those of machines, unless a variant says otherwise.
#[derive(Debug, Clone, Copy)]
pub(super) enum Command {
    /// Creates the service, or updates it.
    Deploy(Name, Deployment),
    Remove(Name),
    Label(Name, Option<&'static str>),
    Mount(Name, Mounts),
    Constrain(Name, Option<usize>),
    Scale(Name, u64),
    RollBack(Name),
    /// Adds the label that the service's waiting tasks name.
    GiveUp(Name),
    /// Removes the machine's volume with this index.
    RemoveVolume(usize, usize),
    Availability(usize, Availability),
    /// The machine leaves, its node is removed, and it joins again.
    Rejoin(usize),
    /// Of the swarm's state.
    Backup,
    Restore,
    /// Runs a job that backs up the service's volumes, or one that restores them.
    BackUpVolumes(Name),
    RestoreVolumes(Name),
    /// Adds the label for the copies that the last restore has made, or removes it.
    Adopt(Name, bool),
    /// `swarm volume ls`.
    ListCopies,
    /// `swarm volume use`, right after a new listing.
    Use(Name, Choice),
    /// Its two halves, after the last listing. The node may be interrupted after this many changes of its disk.
    Stage(Name, Choice, Option<usize>),
    Commit,
    /// Removes the copy with this index in the last listing.
    RemoveCopy(usize),
    /// The leader removes the copies that nobody needs.
    Sweep,
    CutOff(usize),
    PowerOff(usize),
    Up(usize),
    /// All tasks on the machine fail.
    Fail(usize),
    NewLeader,
    /// One agent takes a step, which may be interrupted after this many changes of a disk.
    Step(usize, Option<usize>),
    /// All agents take this many steps.
    Work(usize),
}

pub(super) fn deployments() -> impl Strategy<Value = Deployment> {
    let orders = select(vec![UpdateOrder::StopFirst, UpdateOrder::StartFirst]);
    (labels(), mounts(), 1..3_u64, orders).prop_map(|(label, mounts, replicas, order)| Deployment {
        label,
        mounts,
        replicas,
        order,
    })
}

fn labels() -> impl Strategy<Value = Option<&'static str>> {
    select(vec![Some("move"), Some("move"), Some("move"), Some("keep"), None])
}

fn mounts() -> impl Strategy<Value = Mounts> {
    select(vec![Mounts::Own, Mounts::Shared, Mounts::Both])
}

fn choices() -> impl Strategy<Value = Choice> {
    prop_oneof![
        4 => (0..3_usize).prop_map(Choice::Whole),
        2 => (0..3_usize).prop_map(Choice::Part),
        1 => Just(Choice::Empty),
    ]
}

pub(super) fn commands() -> impl Strategy<Value = Command> {
    let machine = || 0..MACHINES;
    let name = || select(&SERVICES[..]);
    let availabilities = select(vec![Availability::Active, Availability::Drain]);
    prop_oneof![
        16 => (1..9_usize).prop_map(Command::Work),
        8 => (machine(), prop::option::of(0..3_usize)).prop_map(|(index, left)| Command::Step(index, left)),
        8 => (machine(), availabilities).prop_map(|(index, to)| Command::Availability(index, to)),
        4 => (name(), deployments()).prop_map(|(name, it)| Command::Deploy(name, it)),
        1 => name().prop_map(Command::Remove),
        2 => (name(), labels()).prop_map(|(name, it)| Command::Label(name, it)),
        1 => (name(), mounts()).prop_map(|(name, it)| Command::Mount(name, it)),
        3 => (name(), prop::option::of(machine())).prop_map(|(name, it)| Command::Constrain(name, it)),
        2 => (name(), 0..4_u64).prop_map(|(name, it)| Command::Scale(name, it)),
        1 => name().prop_map(Command::RollBack),
        2 => name().prop_map(Command::GiveUp),
        1 => (machine(), 0..3_usize).prop_map(|(index, which)| Command::RemoveVolume(index, which)),
        1 => machine().prop_map(Command::Rejoin),
        9 => select(vec![Command::Backup, Command::Restore, Command::NewLeader]),
        3 => name().prop_map(Command::BackUpVolumes),
        4 => name().prop_map(Command::RestoreVolumes),
        6 => (name(), prop::bool::weighted(0.8)).prop_map(|(name, is_set)| Command::Adopt(name, is_set)),
        9 => select(vec![Command::ListCopies, Command::Commit, Command::Sweep]),
        6 => (name(), choices()).prop_map(|(name, it)| Command::Use(name, it)),
        3 => (name(), choices(), prop::option::of(0..4_usize)).prop_map(|(name, it, left)| Command::Stage(name, it, left)),
        3 => (0..6_usize).prop_map(Command::RemoveCopy),
        1 => machine().prop_map(Command::CutOff),
        1 => machine().prop_map(Command::PowerOff),
        4 => machine().prop_map(Command::Up),
        1 => machine().prop_map(Command::Fail),
    ]
}

impl Model {
    pub(super) fn apply(&mut self, command: Command) {
        match command {
            Command::Deploy(name, deployment) => self.deploy(name, deployment),
            Command::Remove(name) => {
                if let Some(id) = self.service_id(name) {
                    self.world.delete::<Service>(&id);
                }
            }
            Command::Label(name, value) => {
                self.update(name, |spec| set_label(spec, VOLUMES, value))
            }
            Command::Mount(name, mounts) => {
                self.update(name, |spec| set_mounts(spec, name, mounts))
            }
            Command::Constrain(name, index) => self.update(name, |spec| {
                let placement = spec.task.get_or_insert_default().placement.get_or_insert_default();
                placement.constraints =
                    index.iter().map(|it| format!("node.hostname==m{it}")).collect();
            }),
            Command::Scale(name, replicas) => {
                self.update(name, |spec| set_replicas(spec, replicas))
            }
            Command::RollBack(name) => {
                let Some(id) = self.service_id(name) else { return };
                let now = self.world.now;
                self.world.change::<Service>(&id, |service| revise::roll_back(service, now));
            }
            Command::GiveUp(name) => {
                let offers = self.offers(name);
                offers.iter().for_each(|(slot, _)| self.release(slot));
                self.give_up(name, &offers);
            }
            Command::RemoveVolume(index, which) => {
                if let Some(name) = self.machines[index].disk.keys().nth(which).cloned() {
                    self.remove_volume(index, &name);
                }
            }
            Command::Availability(index, to) => {
                if let Some(id) = self.node_id(index) {
                    self.world.availability(&id, to);
                }
            }
            Command::Rejoin(index) => self.rejoin(index),
            Command::Backup => self.backup = Some(self.world.tables.clone()),
            Command::Restore => self.restore(),
            Command::BackUpVolumes(name) => self.run_job(BACKUP, name),
            Command::RestoreVolumes(name) => self.run_job(RESTORE, name),
            Command::Adopt(name, is_set) => self.adopt(name, is_set),
            Command::ListCopies => self.list_copies(),
            Command::Use(name, choice) => {
                self.commit();
                self.list_copies();
                self.stage(name, choice, None);
                self.commit();
            }
            Command::Stage(name, choice, changes_left) => self.stage(name, choice, changes_left),
            Command::Commit => self.commit(),
            Command::RemoveCopy(index) => self.remove_copy(index),
            Command::Sweep => self.sweep(),
            Command::CutOff(index) => self.cut_off(index),
            Command::PowerOff(index) => {
                self.machines[index].containers.clear();
                self.cut_off(index);
            }
            Command::Up(index) if self.node_id(index).is_none() => self.rejoin(index),
            Command::Up(index) => self.register(index),
            Command::Fail(index) => self.fail(index),
            Command::NewLeader => self.elect(),
            Command::Step(index, changes_left) => self.step(index, changes_left),
            Command::Work(rounds) => self.work(rounds, Duration::from_secs(3)),
        }
    }

    /// The slots that say how to give their data up, each with the ID for that.
    pub(super) fn offers(&self, name: &str) -> Vec<(String, String)> {
        let offers = self.wanted(name).into_iter().filter_map(|task| {
            Some((slot_of(&task), error_of(&task).split_once("give-up=")?.1.to_owned()))
        });
        offers.collect()
    }

    pub(super) fn give_up(&mut self, name: &str, offers: &[(String, String)]) {
        let ids: Vec<&str> = offers.iter().map(|(_, id)| &**id).collect();
        if !ids.is_empty() {
            self.update(name, |spec| set_label(spec, GIVE_UP, Some(&ids.join(","))));
        }
    }

    /// Removes the volumes of which waiting tasks say that they are in the way, and first the containers on them.
    pub(super) fn remove_named_volumes(&mut self) {
        for task in SERVICES.map(|name| self.wanted(name)).concat() {
            let name = error_of(&task)
                .split_once("another volume named ")
                .and_then(|(_, rest)| rest.split([';', ' ']).next());
            let source = task.local_volumes.as_ref().and_then(|order| order.data.as_ref());
            let source = source.filter(|_| error_of(&task).contains("that node has"));
            let node_id = source.map_or(&task.node_id, |data| &data.node_id);
            let index = self.machines.iter().position(|machine| machine.node_id == *node_id);
            if let Some((name, index)) = name.map(str::to_owned).zip(index) {
                self.machines[index].containers.retain(|_, it| !it.names.contains(&name));
                self.remove_volume(index, &name);
            }
        }
    }

    /// Stops the services without the label of which waiting tasks say that they use their volumes.
    pub(super) fn stop_named_services(&mut self) {
        let tasks = SERVICES.map(|name| self.wanted(name)).concat();
        for name in SERVICES {
            if tasks.iter().any(|task| error_of(task).starts_with(&format!("in use by {name}"))) {
                self.run(Command::Scale(name, 0));
            }
        }
    }

    fn deploy(&mut self, name: Name, deployment: Deployment) {
        let fill = |spec: &mut ServiceSpec| {
            spec.annotations.get_or_insert_default().name = name.to_owned();
            set_label(spec, VOLUMES, deployment.label);
            set_mounts(spec, name, deployment.mounts);
            set_replicas(spec, deployment.replicas);
            let order = deployment.order.into();
            spec.update = Some(UpdateConfig { order, parallelism: 1, ..UpdateConfig::default() });
        };
        if self.service_id(name).is_some() {
            return self.update(name, fill);
        }
        self.serial += 1;
        let id = format!("{name}{}", self.serial);
        self.world.replicated(&id, 0);
        self.world.change::<Service>(&id, |service| fill(service.spec.get_or_insert_default()));
    }

    pub(super) fn update(&mut self, name: &str, change: impl FnOnce(&mut ServiceSpec)) {
        if let Some(id) = self.service_id(name) {
            self.world.update(&id, change);
        }
    }

    fn fail(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        machine.containers.clear();
        let node_id = (machine.link == Link::Registered).then(|| machine.node_id.clone());
        let tasks = SERVICES.map(|name| self.wanted(name)).concat();
        for task in tasks.iter().filter(|task| Some(&task.node_id) == node_id.as_ref()) {
            self.world.report(&task.id, TaskState::Failed);
        }
    }

    fn cut_off(&mut self, index: usize) {
        self.machines[index].link = Link::Down;
        if let Some(id) = self.node_id(index) {
            self.world.down(&id);
        }
        self.release_unknowable(index);
    }

    fn rejoin(&mut self, index: usize) {
        self.run(Command::PowerOff(index));
        for node in self.world.tables.clone().iter::<Node>() {
            if node.id.starts_with(&self.machines[index].hostname) {
                self.world.delete::<Node>(&node.id);
            }
        }
        self.release_unknowable(index);
        self.world.plan();
        self.join(index);
    }

    fn restore(&mut self) {
        let Some(backup) = self.backup.clone() else { return };
        self.world.tables = backup;
        self.forget_adoptions();
        self.world.new_leader();
        self.world.change::<Cluster>("cluster", |cluster| cluster.restore_count += 1);
        self.writes.was_restored = true;
        self.writes.may_be_missing = true;
        for index in 0..self.machines.len() {
            if self.node_id(index).is_none() {
                self.machines[index].link = Link::Down;
            }
            self.release_unknowable(index);
        }
        self.elect();
    }

    /// The loops of a new leader may run before its dispatcher has said that the nodes' states are unknown.
    fn elect(&mut self) {
        self.console.pending = None;
        self.world.new_leader();
        self.world.plan();
        for node in self.world.tables.clone().iter::<Node>() {
            let machine =
                self.machines.iter_mut().find(|it| it.node_id == node.id && it.link != Link::Down);
            let is_there = machine.map(|machine| machine.link = Link::Connecting).is_some();
            if !is_there {
                self.world.down(&node.id);
            } else if !node.is_down() {
                self.world.change::<Node>(&node.id, |node| {
                    node.status.get_or_insert_default().set_state(node_status::State::Unknown);
                });
            }
        }
    }

    fn service_id(&self, name: &str) -> Option<String> {
        self.world.tables.by_name::<Service>(name).map(|service| service.id.clone())
    }

    fn node_id(&self, index: usize) -> Option<String> {
        self.world.tables.get::<Node>(&self.machines[index].node_id).map(|node| node.id.clone())
    }
}

pub(super) fn set_label(spec: &mut ServiceSpec, name: &str, value: Option<&str>) {
    let labels = &mut spec.annotations.get_or_insert_default().labels;
    labels.remove(name);
    labels.extend(value.map(|value| (name.to_owned(), value.to_owned())));
}

fn set_mounts(spec: &mut ServiceSpec, name: &str, mounts: Mounts) {
    let Some(Runtime::Container(container)) = &mut spec.task.get_or_insert_default().runtime else {
        panic!("the service runs containers");
    };
    let own = (mounts != Mounts::Shared).then(|| name.to_owned() + "{{.Task.Slot}}");
    let shared = (mounts != Mounts::Own).then(|| "shared".to_owned());
    let mount = |source| Mount { r#type: mount::Type::Volume.into(), source, ..Mount::default() };
    container.mounts = own.into_iter().chain(shared).map(mount).collect();
}
