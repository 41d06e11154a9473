//! Failed tasks and lost nodes: which tasks are replaced, when and how often, and how many are kept.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_proto::timestamp::from_duration;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::restart_policy::RestartCondition;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::{
    GlobalService, Node, NodeDescription, Placement, ResourceRequirements, Resources,
    RestartPolicy, Task, TaskState,
};

use super::world::{World, is_running, set_image};

fn first(world: &World) -> String {
    let task = world.tables.iter::<Task>().find(|task| is_running(task));
    task.map(|task| task.id.clone()).expect("one runs")
}

fn policy(world: &mut World, policy: RestartPolicy) {
    world.update("s", |spec| spec.task.get_or_insert_default().restart = Some(policy));
    world.pass(60);
}

#[test]
fn a_task_that_failed_is_replaced_after_the_delay() {
    let mut world = World::new(2);
    world.replicated("s", 2);
    world.settle();
    let failed = first(&world);
    world.report(&failed, TaskState::Failed);
    world.settle();
    let ready = world.tables.iter::<Task>().filter(|task| task.state() == TaskState::Ready).count();
    assert_eq!((world.running().len(), ready), (1, 1), "the replacement is ready and waits");
    world.pass(4);
    assert_eq!(world.running().into_values().sum::<usize>(), 1);
    world.pass(1);
    assert_eq!(world.running().into_values().sum::<usize>(), 2);
    let old = world.tables.get::<Task>(&failed).expect("kept as history");
    assert_eq!(old.desired_state(), TaskState::Shutdown);
}

#[test]
fn a_new_leader_respects_the_delay() {
    let mut world = World::new(1);
    world.replicated("s", 1);
    world.settle();
    let failed = first(&world);
    world.report(&failed, TaskState::Failed);
    world.pass(2);
    world.new_leader();
    world.pass(2);
    assert_eq!(world.running().into_values().sum::<usize>(), 0);
    world.pass(5);
    assert_eq!(world.running().into_values().sum::<usize>(), 1);
}

#[test]
fn a_new_leader_adds_no_restart_delay_to_an_update_or_a_drain() {
    for is_drain in [false, true] {
        let mut world = World::new(2);
        world.replicated("s", 1);
        let delay = Some(from_duration(Duration::from_secs(3600)));
        let condition = RestartCondition::Any.into();
        policy(&mut world, RestartPolicy { condition, delay, ..RestartPolicy::default() });
        world.stop_time = Duration::from_secs(10);
        let old = world.tables.get::<Task>(&first(&world)).cloned().expect("stored");
        if is_drain {
            world.availability(&old.node_id, Availability::Drain);
        } else {
            world.update("s", |spec| set_image(spec, "new"));
        }
        world.pass(2);
        world.new_leader();
        world.pass(20);
        assert_ne!(first(&world), old.id, "drain: {is_drain}");
    }
}

#[test]
fn tasks_of_a_lost_node_are_replaced_immediately() {
    let mut world = World::new(3);
    world.replicated("s", 6);
    world.settle();
    world.down("swarm2");
    world.settle();
    let wanted = world.tables.iter::<Task>().filter(|task| is_running(task)).count();
    assert_eq!((wanted, world.running()), (6, BTreeMap::from([("swarm1", 3), ("swarm3", 3)])));

    world.delete::<Node>("swarm3");
    world.settle();
    assert_eq!(world.running(), BTreeMap::from([("swarm1", 6)]));
}

/// The running tasks, by identifier.
fn alive(world: &World) -> Vec<String> {
    let running = world.tables.iter::<Task>().filter(|task| is_running(task));
    running.map(|task| task.id.clone()).collect()
}

#[test]
fn tasks_that_were_not_replaced_continue_when_their_node_returns() {
    let mut world = World::new(2);
    world.replicated("s", 4);
    world.service("g", Mode::Global(GlobalService::default()));
    world.settle();
    let before = alive(&world);
    world.down("swarm1");
    world.down("swarm2");
    world.settle();
    assert_eq!(world.running(), BTreeMap::new());
    world.new_leader();
    world.up("swarm1");
    world.up("swarm2");
    world.pass(60);
    assert_eq!(alive(&world), before, "each task continues, and no other runs");
    assert_eq!(world.tables.len::<Task>(), 6, "the waiting replacements are gone");
}

#[test]
fn restored_tasks_stay_within_the_limit_of_replicas_per_node() {
    let at_most = |max_replicas| Placement { max_replicas, ..Placement::default() };
    let apart = Placement { constraints: vec!["service.name!=s".into()], ..at_most(0) };
    for (placement, limit) in [(apart, 1), (at_most(1), 1), (at_most(2), 2)] {
        let mut world = World::new(2);
        world.replicated("s", 2);
        world.update("s", |spec| spec.task.get_or_insert_default().placement = Some(placement));
        world.settle();
        let before = alive(&world);
        world.down("swarm1");
        world.down("swarm2");
        world.settle();
        // This is the state if one task was still stopping on the node when the other was placed there.
        for id in &before {
            world.change::<Task>(id, |task| task.node_id = "swarm1".into());
        }
        world.new_leader();
        world.up("swarm1");
        world.pass(60);
        assert_eq!(world.running(), BTreeMap::from([("swarm1", limit)]));
        assert!(alive(&world).iter().all(|id| before.contains(id)));
    }
}

#[test]
fn tasks_are_restored_after_their_limit_per_node_has_changed() {
    for limits in [[1, 2], [1, 0], [2, 1]] {
        let mut world = World::new(1);
        world.replicated("s", 0);
        for (replicas, max_replicas) in [limits[0], 2].into_iter().zip(limits) {
            let placement = Placement { max_replicas, ..Placement::default() };
            world.update("s", |spec| spec.task.get_or_insert_default().placement = Some(placement));
            world.scale("s", replicas);
            world.pass(60);
        }
        let before = alive(&world);
        world.down("swarm1");
        world.settle();
        world.up("swarm1");
        world.pass(60);
        assert_eq!((alive(&world), before.len()), (before, 2), "{limits:?}");
    }
}

#[test]
fn a_replacement_that_was_not_needed_uses_no_restart_attempt() {
    let mut world = World::new(1);
    world.replicated("s", 1);
    world.update("s", |spec| {
        let policy = spec.task.get_or_insert_default().restart.get_or_insert_default();
        policy.set_condition(RestartCondition::Any);
        policy.max_attempts = 1;
    });
    world.pass(60);
    world.down("swarm1");
    world.settle();
    world.up("swarm1");
    world.settle();

    // The machine had lost power, so the restored task has ended.
    let restored =
        world.tables.iter::<Task>().find(|task| is_running(task)).expect("a task").id.clone();
    world.report(&restored, TaskState::Failed);
    world.pass(60);
    assert_eq!(world.running(), BTreeMap::from([("swarm1", 1)]));
}

#[test]
fn replaced_and_outdated_tasks_end_when_their_node_returns() {
    let mut world = World::new(2);
    world.replicated("s", 2);
    world.replicated("changed", 2);
    world.settle();
    let on_first = |world: &World, service: &str| -> Vec<String> {
        let tasks = world.tables.tasks_by_node("swarm1").filter(|task| task.service_id == service);
        tasks.map(|task| task.id.clone()).collect()
    };
    let ended = |world: &World, ids: &[String]| {
        let state = |id: &String| world.tables.get::<Task>(id).map(|task| task.state());
        ids.iter().all(|id| state(id).is_none_or(|state| state > TaskState::Running))
    };
    let replaced = on_first(&world, "s");
    let changed = on_first(&world, "changed");
    world.down("swarm1");
    world.settle();
    assert_eq!(world.running(), BTreeMap::from([("swarm2", 4)]));
    world.update("changed", |spec| set_image(spec, "other"));
    world.pass(60);
    world.up("swarm1");
    world.pass(60);
    assert!(ended(&world, &replaced) && ended(&world, &changed));
    assert_eq!(world.running(), BTreeMap::from([("swarm2", 4)]));

    // Even if the new version has no node either, the old one must not continue.
    let before = alive(&world);
    world.down("swarm2");
    world.down("swarm1");
    world.update("changed", |spec| set_image(spec, "newest"));
    world.settle();
    world.up("swarm2");
    world.pass(60);
    let after = alive(&world);
    assert_eq!(after.iter().filter(|id| before.contains(id)).count(), 2, "those of service s");
    assert_eq!(world.running(), BTreeMap::from([("swarm2", 4)]));
}

#[test]
fn the_restart_condition_is_respected() {
    for (condition, end, expect) in [
        (RestartCondition::Any, TaskState::Complete, 1),
        (RestartCondition::Any, TaskState::Failed, 1),
        (RestartCondition::OnFailure, TaskState::Complete, 0),
        (RestartCondition::OnFailure, TaskState::Failed, 1),
        (RestartCondition::None, TaskState::Failed, 0),
    ] {
        let mut world = World::new(1);
        world.replicated("s", 1);
        policy(&mut world, RestartPolicy { condition: condition as i32, ..Default::default() });
        let task = first(&world);
        world.report(&task, end);
        world.pass(10);
        assert_eq!(world.running().into_values().sum::<usize>(), expect, "{condition:?} {end:?}");
    }
}

#[test]
fn the_number_of_attempts_is_respected() {
    for (window, expect) in [(0, 2), (30, 2), (5, 6)] {
        let mut world = World::new(1);
        world.replicated("s", 1);
        let window = from_duration(Duration::from_secs(window));
        let delay = from_duration(Duration::from_secs(5));
        policy(
            &mut world,
            RestartPolicy {
                condition: RestartCondition::Any as i32,
                max_attempts: 2,
                window: Some(window),
                delay: Some(delay),
            },
        );
        let mut restarts = 0;
        while restarts < 6 && !world.running().is_empty() {
            let task = first(&world);
            world.report(&task, TaskState::Failed);
            world.pass(5);
            restarts += world.running().len();
            if restarts == 1 {
                world.new_leader();
            }
        }
        assert_eq!(restarts, expect, "window {window:?}");
    }
}

#[test]
fn a_slot_keeps_five_tasks() {
    let mut world = World::new(1);
    world.replicated("s", 1);
    world.pass(1);
    for _ in 0..8 {
        let task = first(&world);
        world.report(&task, TaskState::Failed);
        world.pass(6);
    }
    assert_eq!(world.tables.len::<Task>(), 5);
    assert_eq!(world.running().into_values().sum::<usize>(), 1);
}

#[test]
fn a_broken_image_is_retried_after_each_delay() {
    let mut world = World::new(1);
    world.broken_image = Some("alpine".into());
    world.replicated("s", 1);
    world.pass(22);
    let tried =
        world.tables.iter::<Task>().filter(|task| task.state() == TaskState::Failed).count();
    assert!((3..=5).contains(&tried), "{tried} attempts in 22 s");
}

#[test]
fn tasks_leave_a_node_that_loses_its_label() {
    let mut world = World::new(2);
    world.replicated("s", 2);
    let label = |world: &mut World, value: &str| {
        world.change::<Node>("swarm1", |node| {
            let annotations = node.spec.get_or_insert_default().annotations.get_or_insert_default();
            annotations.labels.insert("zone".into(), value.into());
        });
    };
    label(&mut world, "east");
    world.update("s", |spec| {
        let constraints = vec!["node.labels.zone==east".into()];
        spec.task.get_or_insert_default().placement =
            Some(Placement { constraints, ..Default::default() });
    });
    world.pass(60);
    assert_eq!(world.running(), BTreeMap::from([("swarm1", 2)]));

    label(&mut world, "west");
    world.plan();
    let rejected = world.tables.iter::<Task>().filter(|task| task.state() == TaskState::Rejected);
    let messages: Vec<_> =
        rejected.filter_map(|task| task.status.as_ref().map(|status| status.err.clone())).collect();
    assert_eq!(messages, ["assigned node no longer meets constraints"; 2]);
    world.pass(60);
    assert_eq!(world.running(), BTreeMap::new());
    let waiting = world.tables.iter::<Task>().find(|task| task.state() == TaskState::Pending);
    let err = waiting.and_then(|task| task.status.as_ref()).map(|status| status.err.clone());
    assert_eq!(
        err.as_deref(),
        Some("no suitable node (scheduling constraints not satisfied on 2 nodes)")
    );
}

#[test]
fn a_node_with_less_memory_keeps_the_tasks_that_fit() {
    let mut world = World::new(1);
    let memory = |world: &mut World, bytes: i64| {
        world.change::<Node>("swarm1", |node| {
            let resources = Resources { memory_bytes: bytes, ..Default::default() };
            node.description =
                Some(NodeDescription { resources: Some(resources), ..Default::default() });
        });
    };
    memory(&mut world, 400);
    world.replicated("s", 4);
    world.update("s", |spec| {
        let reservations = Some(Resources { memory_bytes: 100, ..Default::default() });
        let resources = ResourceRequirements { reservations, ..Default::default() };
        spec.task.get_or_insert_default().resources = Some(resources);
    });
    world.pass(60);
    assert_eq!(world.running(), BTreeMap::from([("swarm1", 4)]));
    memory(&mut world, 250);
    world.pass(60);
    assert_eq!(world.running(), BTreeMap::from([("swarm1", 2)]));
}
