//! Invariants under random updates, failures, drains and changes of leader, in random order.

use std::collections::BTreeMap;
use std::time::Duration;

use proptest::prelude::*;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::update_config::{FailureAction, UpdateOrder};
use swarm_proto::v1::{ReplicatedJob, ReplicatedService, Service, Task, TaskState, UpdateConfig};
use swarm_scheduler::successor::link;

use super::world::{World, image, image_of, set_image};

/// An event in a cluster of three nodes with a service "s".
#[derive(Debug, Clone)]
pub(super) enum Event {
    /// Some agents advance some of their tasks by one step: those at the positions of the 1 bits in this pattern.
    Agents(u64),
    Update(u8),
    Relabel,
    /// Keeps the service away from the first node, or allows it on all nodes.
    Constrain(bool),
    Scale(u64),
    Fail(usize),
    Availability(usize, Availability),
    Down(usize),
    Up(usize),
    Skip(u64),
    NewLeader,
}

pub(super) const NODES: [&str; 3] = ["swarm1", "swarm2", "swarm3"];

/// Events without failures: agents work, updates supersede each other, leaders change.
pub(super) fn gentle() -> impl Strategy<Value = Event> {
    prop_oneof![
        8 => any::<u64>().prop_map(Event::Agents),
        1 => any::<u8>().prop_map(Event::Update),
        1 => Just(Event::Relabel),
        1 => any::<bool>().prop_map(Event::Constrain),
        1 => Just(Event::NewLeader),
        2 => (0..3_000_u64).prop_map(Event::Skip),
    ]
}

pub(super) fn rough() -> impl Strategy<Value = Event> {
    let availability = prop_oneof![
        Just(Availability::Active),
        Just(Availability::Drain),
        Just(Availability::Pause)
    ];
    prop_oneof![
        6 => gentle(),
        1 => (0..8_u64).prop_map(Event::Scale),
        2 => any::<usize>().prop_map(Event::Fail),
        1 => (0..3_usize, availability).prop_map(|(node, to)| Event::Availability(node, to)),
        1 => (0..3_usize).prop_map(Event::Down),
        1 => (0..3_usize).prop_map(Event::Up),
    ]
}

pub(super) fn apply_event(world: &mut World, event: &Event) {
    match event {
        Event::Agents(pattern) => {
            let mut place = 0;
            world.agents_with(|_| {
                place += 1;
                pattern >> (place % 64) & 1 == 1
            });
        }
        Event::Update(version) => world.update("s", |spec| set_image(spec, &format!("v{version}"))),
        Event::Relabel => world.update("s", |_| {}),
        Event::Constrain(is_kept_off) => world.update("s", |spec| {
            let placement = spec.task.get_or_insert_default().placement.get_or_insert_default();
            placement.constraints =
                is_kept_off.then(|| "node.id!=swarm1".to_owned()).into_iter().collect();
        }),
        Event::Scale(replicas) => {
            let mode = Mode::Replicated(ReplicatedService { replicas: *replicas });
            world.update("s", |spec| spec.mode = Some(mode));
        }
        Event::Fail(which) => {
            let up: Vec<String> = up(world).map(|task| task.id.clone()).collect();
            if let Some(id) = up.get(which % up.len().max(1)) {
                world.report(id, TaskState::Failed);
            }
        }
        Event::Availability(node, to) => world.availability(NODES[*node], *to),
        Event::Down(node) => world.down(NODES[*node]),
        Event::Up(node) => world.up(NODES[*node]),
        Event::Skip(millis) => world.skip(Duration::from_millis(*millis)),
        Event::NewLeader => world.change_leader(),
    }
    world.plan();
}

/// The tasks that are running and should continue.
fn up(world: &World) -> impl Iterator<Item = &Task> {
    world
        .tables
        .iter::<Task>()
        .map(|task| &**task)
        .filter(|task| task.is_running() && task.desired_state() <= TaskState::Complete)
}

fn config(parallelism: u64, order: UpdateOrder) -> UpdateConfig {
    let failure_action = FailureAction::Continue as i32;
    UpdateConfig { parallelism, order: order as i32, failure_action, ..Default::default() }
}

fn world(replicas: u64, config: UpdateConfig, shares_images: bool) -> World {
    let mut world =
        if shares_images { World::sharing_images(NODES.len()) } else { World::new(NODES.len()) };
    world.replicated("s", replicas);
    world.change::<Service>("s", |service| {
        service.spec.get_or_insert_default().update = Some(config);
    });
    world.pass(60);
    world
}

fn orders() -> impl Strategy<Value = UpdateOrder> {
    prop_oneof![Just(UpdateOrder::StopFirst), Just(UpdateOrder::StartFirst)]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, failure_persistence: None, ..Default::default() })]

    #[test]
    fn an_update_respects_its_parallelism(
        replicas in 1..7_u64,
        parallelism in 1..4_u64,
        order in orders(),
        shares_images in any::<bool>(),
        events in prop::collection::vec(gentle(), 1..120),
    ) {
        let mut world = world(replicas, config(parallelism, order), shares_images);
        for event in &events {
            apply_event(&mut world, event);
            let up = up(&world).count() as u64;
            let wanted = replicas;
            let runnable = world.tables.iter::<Task>();
            let runnable = runnable.filter(|task| task.desired_state() <= TaskState::Running);
            let runnable = runnable.count() as u64;
            match order {
                UpdateOrder::StopFirst => {
                    prop_assert!(up + parallelism >= wanted, "{up} of {wanted} are up after {event:?}");
                    let waiting = world.tables.iter::<Task>().filter(|task| link(task).is_some());
                    let waiting = waiting.count() as u64;
                    prop_assert!(up + parallelism >= wanted + waiting, "{waiting} wait, {up} are up");
                    prop_assert_eq!(runnable, wanted + waiting);
                }
                UpdateOrder::StartFirst => {
                    prop_assert!(up >= wanted, "{up} of {wanted} are up after {event:?}");
                    prop_assert!(runnable <= wanted + parallelism, "{runnable} tasks for {wanted}");
                }
            }
        }
    }

    #[test]
    fn replicas_are_neither_lost_nor_added(
        replicas in 0..7_u64,
        order in orders(),
        shares_images in any::<bool>(),
        parallelism in 0..3_u64,
        events in prop::collection::vec(rough(), 1..80),
    ) {
        let mut world = world(replicas, config(parallelism, order), shares_images);
        let mut wanted = replicas;
        for event in &events {
            apply_event(&mut world, event);
            if let Event::Scale(replicas) = event {
                wanted = *replicas;
            }
            let mut slots: BTreeMap<u64, usize> = BTreeMap::new();
            for task in world.tables.iter::<Task>() {
                if task.desired_state() <= TaskState::Running {
                    *slots.entry(task.slot).or_default() += 1;
                }
            }
            prop_assert_eq!(slots.len() as u64, wanted, "after {:?}: {:?}", event, slots);
        }
        for node in NODES {
            world.up(node);
            world.availability(node, Availability::Active);
        }
        world.pass(600);
        prop_assert_eq!(up(&world).count() as u64, wanted);
        let current = world.tables.get::<Service>("s").and_then(|service| service.spec.clone());
        let current = current.and_then(|spec| spec.task).unwrap_or_default();
        let is_kept_off = current.placement.as_ref().is_some_and(|it| !it.constraints.is_empty());
        for task in up(&world) {
            prop_assert_eq!(image(task), image_of(&current));
            prop_assert!(!is_kept_off || task.node_id != "swarm1");
        }
        // A settled cluster doesn't change, not even under a new leader.
        let before = world.tables.to_snapshot();
        world.new_leader();
        world.pass(600);
        prop_assert!(before == world.tables.to_snapshot(), "a settled cluster doesn't change");
    }

    #[test]
    fn a_job_completes_the_right_number_of_times(
        max_concurrent in 1..5_u64,
        total_completions in 1..9_u64,
        events in prop::collection::vec(
            prop_oneof![
                6 => any::<u64>().prop_map(Event::Agents),
                2 => any::<usize>().prop_map(Event::Fail),
                1 => Just(Event::NewLeader),
                1 => (0..8_000_u64).prop_map(Event::Skip),
                1 => (0..3_usize).prop_map(Event::Down),
                1 => (0..3_usize).prop_map(Event::Up),
            ],
            1..80,
        ),
        ends in any::<u64>(),
    ) {
        let mut world = World::new(NODES.len());
        world.service("s", Mode::ReplicatedJob(ReplicatedJob { max_concurrent, total_completions }));
        world.plan();
        let finish = |world: &mut World, pattern: u64| {
            let running: Vec<String> = up(world).map(|task| task.id.clone()).collect();
            for (place, id) in running.iter().enumerate() {
                if pattern >> (place % 64) & 1 == 1 {
                    world.report(id, TaskState::Complete);
                }
            }
            world.plan();
        };
        for (index, event) in events.iter().enumerate() {
            apply_event(&mut world, event);
            finish(&mut world, ends.rotate_left(index as u32 * 7));
            let wanted = world.tables.iter::<Task>().filter(|task| {
                task.desired_state() <= TaskState::Complete
                    && task.state() != TaskState::Complete
            });
            prop_assert!(wanted.count() as u64 <= max_concurrent);
        }
        for node in NODES {
            world.up(node);
        }
        for _ in 0..50 {
            world.pass(60);
            finish(&mut world, u64::MAX);
        }
        let complete = world.tables.iter::<Task>().filter(|task| {
            task.state() == TaskState::Complete
        });
        let mut slots: Vec<u64> = complete.map(|task| task.slot).collect();
        slots.sort_unstable();
        slots.dedup();
        prop_assert_eq!(slots, (0..total_completions).collect::<Vec<_>>());
    }
}
