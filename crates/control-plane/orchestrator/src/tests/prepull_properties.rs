//! Invariants of prepulls under random updates, drains, failures and changes of leader.

use std::collections::BTreeSet;

use proptest::prelude::*;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::update_config::FailureAction;
use swarm_proto::v1::{Service, Task, TaskState};
use swarm_scheduler::successor::link;

use super::prepull::{SHAPES, start};
use super::properties::{Event, NODES, apply_event, gentle, rough};
use super::world::{World, image, is_running, set_image};
use crate::slot::SlotKey;
use crate::task::is_runnable;

/// Fetches of these two images stall and fail. [`Event::Update`] names them by their numbers.
const STALLED: &str = "v0";
const ABSENT: &str = "v1";

fn world(shape: usize, parallelism: u64, action: FailureAction) -> World {
    let mut world = start(World::sharing_images(NODES.len()), |spec| {
        SHAPES[shape](spec);
        let update = spec.update.get_or_insert_default();
        update.parallelism = parallelism;
        update.set_failure_action(action);
    });
    world.stalled_image = Some(STALLED.into());
    world.absent_image = Some(ABSENT.into());
    world
}

/// Adds updates to images that can't be had. The shapes have their own modes and constraints.
fn with_bad_images(events: impl Strategy<Value = Event>) -> impl Strategy<Value = Event> {
    let keep_shape = |event| match event {
        Event::Scale(_) | Event::Constrain(_) => Event::Relabel,
        other => other,
    };
    prop_oneof![12 => events.prop_map(keep_shape), 1 => (0..2_u8).prop_map(Event::Update)]
}

fn actions() -> impl Strategy<Value = FailureAction> {
    prop_oneof![
        Just(FailureAction::Pause),
        Just(FailureAction::Rollback),
        Just(FailureAction::Continue)
    ]
}

/// Whether two tasks of one slot run, or may start, at the same time.
fn has_overlap(world: &World) -> bool {
    let mut slots = BTreeSet::new();
    let tasks = world.tables.iter::<Task>();
    let mut live = tasks.filter(|task| {
        task.is_running()
            || (task.desired_state() == TaskState::Running && task.state() < TaskState::Running)
    });
    live.any(|task| !slots.insert(SlotKey::find(&world.tables, task)))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, failure_persistence: None, ..Default::default() })]

    #[test]
    fn two_tasks_of_a_slot_never_run_at_once(
        shape in 0..SHAPES.len(),
        parallelism in 1..3_u64,
        drains in prop::collection::vec((0..60_usize, 0..3_usize, any::<bool>()), 0..4),
        events in prop::collection::vec(with_bad_images(gentle()), 1..60),
    ) {
        let mut world = world(shape, parallelism, FailureAction::Pause);
        for (index, event) in events.iter().enumerate() {
            for (_, node, is_drained) in drains.iter().filter(|(at, ..)| *at == index) {
                let to = if *is_drained { Availability::Drain } else { Availability::Active };
                world.availability(NODES[*node], to);
            }
            apply_event(&mut world, event);
            prop_assert!(!has_overlap(&world), "after {event:?}");
        }
    }

    #[test]
    fn images_that_cannot_be_had_stop_no_task(
        shape in 0..SHAPES.len(),
        parallelism in 0..3_u64,
        events in prop::collection::vec(with_bad_images(gentle()), 1..80),
    ) {
        let mut world = world(shape, parallelism, FailureAction::Pause);
        for event in &events {
            let event = match event {
                Event::Update(version) => Event::Update(version % 2),
                other => other.clone(),
            };
            apply_event(&mut world, &event);
            prop_assert_eq!(world.running().len(), 3, "after {:?}", event);
            let waiting = world.tables.iter::<Task>().filter(|task| link(task).is_some()).count();
            prop_assert!(parallelism == 0 || waiting as u64 <= parallelism, "after {event:?}");
        }
    }

    #[test]
    fn every_prepull_ends(
        shape in 0..SHAPES.len(),
        parallelism in 0..3_u64,
        action in actions(),
        events in prop::collection::vec(with_bad_images(rough()), 1..80),
    ) {
        let mut world = world(shape, parallelism, action);
        for event in &events {
            apply_event(&mut world, event);
            let mut slots = BTreeSet::new();
            for task in world.tables.iter::<Task>().filter(|task| is_runnable(task)) {
                let place = (SlotKey::find(&world.tables, task), link(task).is_some());
                prop_assert!(slots.insert(place), "a slot has too many tasks after {event:?}");
            }
        }
        for node in NODES {
            world.up(node);
            world.availability(node, Availability::Active);
        }
        world.update("s", |spec| set_image(spec, "last"));
        world.pass(600);
        for task in world.tables.iter::<Task>().filter(|task| is_runnable(task)) {
            prop_assert!(is_running(task) && image(task) == Some("last"), "{task:?}");
            prop_assert!(task.moved.is_none() && task.next_image.is_none(), "{task:?}");
        }
        let service = world.tables.get::<Service>("s");
        prop_assert_eq!(world.running().values().sum::<usize>(), 3, "{:?}", service);
    }
}
