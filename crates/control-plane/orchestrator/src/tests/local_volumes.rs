//! Slots with `swarm.volumes`, with agents that follow their orders and a model of the data on each node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::update_config::UpdateOrder;
use swarm_proto::v1::volume_order::Step;
use swarm_proto::v1::volume_report::Stage;
use swarm_proto::v1::{
    Mount, Node, Resource, SlotData, Task, TaskPolicy, TaskState, UpdateConfig, VolumeReport, mount,
};
use swarm_scheduler::local_volumes;

use super::world::{World, is_running, state};
use crate::task::{is_down, is_runnable};

const NODES: [&str; 3] = ["swarm1", "swarm2", "swarm3"];

/// The service `db` with one slot.
struct Model {
    world: World,
    /// How many tasks have written to the slot's data.
    writes: u64,
    /// How many of these writes each copy has, by its node and ID.
    copies: BTreeMap<(String, String), u64>,
}

#[derive(Debug, Clone)]
enum Event {
    /// The agent of this node takes one step with each task.
    Agent(usize),
    Availability(usize, Availability),
    Down(usize),
    Up(usize),
    Fail(usize),
    Update,
    Replicas(u64),
    NewLeader,
    Seconds(u64),
}

impl Model {
    fn new(policy: &str) -> Self {
        let mut world = World::new(NODES.len());
        for node in NODES {
            world.change::<Node>(node, |node| {
                let policy = TaskPolicy {
                    tracks_volumes: true,
                    shares_images: true,
                    ..TaskPolicy::default()
                };
                node.description.get_or_insert_default().task_policy = Some(Box::new(policy));
            });
        }
        world.replicated("db", 1);
        world.update("db", |spec| {
            let labels = &mut spec.annotations.get_or_insert_default().labels;
            labels.insert("swarm.volumes".into(), policy.into());
            spec.update =
                Some(UpdateConfig { order: UpdateOrder::StartFirst.into(), ..Default::default() });
            let Some(Runtime::Container(container)) =
                &mut spec.task.get_or_insert_default().runtime
            else {
                panic!("no container");
            };
            let r#type = mount::Type::Volume.into();
            container.mounts = vec![Mount { r#type, source: "data".into(), ..Mount::default() }];
        });
        let mut model = Self { world, writes: 0, copies: BTreeMap::new() };
        model.settle();
        model
    }

    fn apply(&mut self, event: &Event) {
        let world = &mut self.world;
        match *event {
            Event::Agent(node) => self.tasks_on(node).iter().for_each(|task| self.advance(task)),
            Event::Availability(node, availability) => {
                world.availability(NODES[node], availability)
            }
            Event::Down(node) => world.down(NODES[node]),
            Event::Up(node) => world.up(NODES[node]),
            Event::Fail(node) => {
                for task in self.tasks_on(node) {
                    self.world.report(&task.id, TaskState::Failed);
                }
            }
            Event::Update => {
                world.update("db", |spec| spec.task.get_or_insert_default().force_update += 1)
            }
            Event::Replicas(replicas) => world.update("db", |spec| {
                let replicated = swarm_proto::v1::ReplicatedService { replicas };
                spec.mode = Some(swarm_proto::v1::service_spec::Mode::Replicated(replicated));
            }),
            Event::NewLeader => world.new_leader(),
            Event::Seconds(seconds) => world.skip(Duration::from_secs(seconds)),
        }
        self.world.plan();
    }

    fn settle(&mut self) {
        for _ in 0..20 {
            self.apply(&Event::Seconds(30));
            (0..NODES.len()).for_each(|node| self.apply(&Event::Agent(node)));
        }
    }

    /// The unfinished tasks of a node that is up.
    fn tasks_on(&self, node: usize) -> Vec<Arc<Task>> {
        let tables = &self.world.tables;
        let is_up = tables.get::<Node>(NODES[node]).is_some_and(|node| !is_down(node));
        let unfinished = TaskState::Assigned as i32..=TaskState::Running as i32;
        let tasks = tables.tasks_by_node(NODES[node]);
        tasks.filter(|task| is_up && unfinished.contains(&state(task))).cloned().collect()
    }

    fn advance(&mut self, task: &Task) {
        if !is_runnable(task) {
            return self.world.report(&task.id, TaskState::Shutdown);
        }
        if is_running(task) {
            return;
        }
        let order = task.local_volumes.as_deref().expect("an order");
        let data = order.data.as_ref().expect("a record");
        let current = (data.node_id.clone(), data.copy_id.clone());
        let all = || self.world.tables.iter::<Task>();
        let is_written = all().any(|other| state(other) == TaskState::Running as i32);
        let report = task.status.as_ref().and_then(|status| status.local_volumes.as_deref());
        let is_complete = report.is_some_and(|report| report.stage() == Stage::Complete);
        match order.step() {
            Step::Copy => self.report(task, Stage::CaughtUp, ""),
            Step::TakeOver if !is_complete => {
                assert!(!is_written, "a handover while a task writes");
                self.copies.insert((task.node_id.clone(), task.id.clone()), self.copies[&current]);
                self.report(task, Stage::Complete, &task.id);
            }
            Step::Claim | Step::Use if !is_complete => {
                self.copies.entry(current).or_default();
                self.report(task, Stage::Complete, &data.copy_id);
            }
            Step::Use if state(task) < TaskState::Ready as i32 => {
                self.set_state(task, TaskState::Ready)
            }
            Step::Use if task.desired_state() == TaskState::Running => {
                // The node itself makes a task wait for its predecessor there.
                let writers = all().filter(|other| state(other) == TaskState::Running as i32);
                assert!(
                    writers.into_iter().all(|other| other.node_id == task.node_id),
                    "two writers"
                );
                assert_eq!((&task.node_id, self.copies[&current]), (&data.node_id, self.writes));
                if !is_written {
                    self.writes += 1;
                    self.copies.insert(current, self.writes);
                    self.set_state(task, TaskState::Running);
                }
            }
            _ => {}
        }
    }

    fn set_state(&mut self, task: &Task, state: TaskState) {
        self.world
            .change::<Task>(&task.id, |task| task.status.get_or_insert_default().set_state(state));
    }

    fn report(&mut self, task: &Task, stage: Stage, copy_id: &str) {
        let volume_names = vec!["data".into()];
        let report = VolumeReport { stage: stage.into(), copy_id: copy_id.into(), volume_names };
        self.world.change::<Task>(&task.id, |task| {
            task.status.get_or_insert_default().local_volumes = Some(Box::new(report));
        });
    }

    fn record(&self) -> SlotData {
        self.world
            .tables
            .iter::<Resource>()
            .find_map(|it| local_volumes::read(it))
            .expect("a record")
    }

    /// The tasks that should run, the one that does first.
    fn wanted(&self) -> Vec<Arc<Task>> {
        let all = self.world.tables.iter::<Task>();
        let mut tasks: Vec<_> = all.filter(|task| is_runnable(task)).cloned().collect();
        tasks.sort_by_key(|task| !is_running(task));
        tasks
    }

    fn first_error(&self) -> String {
        self.wanted()[0].status.clone().unwrap_or_default().err
    }

    fn running_on(&self) -> Vec<&str> {
        self.world.running().into_keys().collect()
    }
}

#[test]
fn the_old_task_runs_until_its_successor_has_caught_up() {
    let mut model = Model::new("move");
    assert_eq!(model.running_on(), ["swarm1"]);
    model.apply(&Event::Availability(0, Availability::Drain));
    model.apply(&Event::Seconds(3600));
    model.apply(&Event::Agent(0));
    assert_eq!(model.running_on(), ["swarm1"]);
    model.apply(&Event::Agent(1));
    model.apply(&Event::Agent(0));
    assert_eq!((model.running_on().len(), &*model.record().node_id), (0, "swarm1"));
    model.apply(&Event::Agent(1));
    assert_eq!(model.record().node_id, "swarm2");
}

#[test]
fn a_slot_says_that_its_node_is_drained() {
    let mut model = Model::new("keep");
    model.apply(&Event::Availability(0, Availability::Drain));
    model.settle();
    assert!(model.first_error().contains("the node is drained"), "{}", model.first_error());
}

#[test]
fn a_move_names_the_way_out_only_while_the_old_node_is_down() {
    let mut model = Model::new("move");
    model.apply(&Event::Availability(0, Availability::Drain));
    model.apply(&Event::Seconds(60));
    model.apply(&Event::Agent(1));
    assert_eq!(model.first_error(), "");
    model.apply(&Event::Down(0));
    assert!(model.first_error().contains("swarm.volumes.give-up="), "{}", model.first_error());
    model.apply(&Event::Up(0));
    assert_eq!(model.first_error(), "");
}

#[test]
fn the_old_task_of_an_update_says_that_it_waits_for_the_data() {
    let mut model = Model::new("move");
    model.world.update("db", |spec| {
        spec.update = None;
        let placement = spec.task.get_or_insert_default().placement.get_or_insert_default();
        placement.constraints = vec!["node.id==swarm2".into()];
    });
    model.world.plan();
    model.apply(&Event::Seconds(60));
    assert_eq!(model.first_error(), "runs until swarm2 has a copy of its data");
}

#[test]
fn a_label_that_gives_a_copy_up_has_an_effect_only_once() {
    let mut model = Model::new("keep");
    let copy_id = model.record().copy_id;
    model.world.update("db", |spec| {
        let labels = &mut spec.annotations.get_or_insert_default().labels;
        labels.insert("swarm.volumes.give-up".into(), copy_id);
    });
    model.world.plan();
    model.apply(&Event::Down(0));
    model.settle();
    assert_eq!((model.running_on().len(), &*model.record().node_id), (0, "swarm1"));
}

fn event() -> impl Strategy<Value = Event> {
    let node = || 0..NODES.len();
    let availability = prop_oneof![Just(Availability::Active), Just(Availability::Drain)];
    prop_oneof![
        16 => node().prop_map(Event::Agent),
        5 => (node(), availability).prop_map(|(node, it)| Event::Availability(node, it)),
        1 => node().prop_map(Event::Down),
        3 => node().prop_map(Event::Up),
        1 => node().prop_map(Event::Fail),
        1 => Just(Event::Update),
        1 => (0..2_u64).prop_map(Event::Replicas),
        1 => Just(Event::NewLeader),
        2 => (1..100_u64).prop_map(Event::Seconds),
    ]
}

proptest! {
    #[test]
    fn every_task_starts_with_all_earlier_writes(
        policy in prop_oneof![1 => Just("keep"), 3 => Just("move")],
        events in prop::collection::vec(event(), 0..150),
    ) {
        let mut model = Model::new(policy);
        events.iter().for_each(|event| model.apply(event));
        for node in 0..NODES.len() {
            model.apply(&Event::Up(node));
            model.apply(&Event::Availability(node, Availability::Active));
        }
        model.apply(&Event::Replicas(1));
        model.settle();
        prop_assert_eq!(model.running_on(), [model.record().node_id]);
    }
}
