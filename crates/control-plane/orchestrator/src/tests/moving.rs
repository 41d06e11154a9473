//! Moves of running tasks: rebalancing, and draining without downtime.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarm_proto::timestamp::{from_duration, from_system_time};
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::placement_preference::Preference;
use swarm_proto::v1::port_config::PublishMode;
use swarm_proto::v1::restart_policy::RestartCondition;
use swarm_proto::v1::update_config::FailureAction;
use swarm_proto::v1::update_status::UpdateState;
use swarm_proto::v1::{
    EndpointSpec, MoveFailures, Node, Placement, PlacementPreference, PortConfig,
    ResourceRequirements, Resources, RestartPolicy, Service, ServiceSpec, SpreadOver, Task,
    TaskState, UpdateConfig,
};

use super::world::{World, image, is_running, set_image};

pub(super) const REBALANCE: &[(&str, &str)] = &[("swarm.rebalance", "true")];
pub(super) const DRAIN: &[(&str, &str)] = &[("swarm.drain", "start-first")];

pub(super) fn label(world: &mut World, labels: &[(&str, &str)]) {
    world.change::<Service>("s", |service| {
        let annotations = service.spec.get_or_insert_default().annotations.get_or_insert_default();
        let labels = labels.iter().map(|(name, value)| ((*name).into(), (*value).into()));
        annotations.labels = labels.collect();
    });
}

/// A service "s" with no tasks on the first node, which was down and has returned.
fn lopsided(nodes: usize, replicas: u64, labels: &[(&str, &str)]) -> World {
    lopsided_with(nodes, replicas, labels, |_| {})
}

fn lopsided_with(
    nodes: usize,
    replicas: u64,
    labels: &[(&str, &str)],
    change: impl FnOnce(&mut ServiceSpec),
) -> World {
    let mut world = World::new(nodes);
    world.replicated("s", replicas);
    label(&mut world, labels);
    world.change::<Service>("s", |service| change(service.spec.get_or_insert_default()));
    world.down("swarm1");
    world.pass(120);
    world.up("swarm1");
    world
}

fn counts(world: &World) -> Vec<usize> {
    let running = world.running();
    let nodes = world.tables.iter::<Node>();
    nodes.map(|node| running.get(node.id.as_str()).copied().unwrap_or_default()).collect()
}

/// Runs the control loops and agents step by step, and calls `check` after each step.
fn watch(world: &mut World, seconds: u64, mut check: impl FnMut(&World)) {
    for _ in 0..seconds {
        loop {
            world.plan();
            check(world);
            if !world.agents() {
                break;
            }
            check(world);
        }
        world.skip(Duration::from_secs(1));
    }
    world.plan();
}

fn up(world: &World) -> usize {
    world.running().into_values().sum()
}

/// The number of slots with a running task.
fn settled(world: &World) -> usize {
    let running = world.tables.iter::<Task>().filter(|task| is_running(task));
    running.map(|task| task.slot).collect::<BTreeSet<_>>().len()
}

/// The tasks that were moved to a node.
fn moved_to<'a>(world: &'a World, node: &'a str) -> impl Iterator<Item = String> + 'a {
    let tasks = world.tables.tasks_by_node(node).filter(|task| task.moved.is_some());
    tasks.map(|task| task.id.clone())
}

/// How many tasks should run beyond one per slot.
fn extra(world: &World) -> usize {
    let mut slots: BTreeMap<u64, usize> = BTreeMap::new();
    for task in world.tables.iter::<Task>() {
        if task.desired_state() <= TaskState::Running {
            *slots.entry(task.slot).or_default() += 1;
        }
    }
    slots.into_values().map(|count| count - 1).sum()
}

#[test]
fn no_task_moves_unless_the_service_asks_for_it() {
    let mut world = lopsided(3, 6, &[]);
    let before = world.tables.to_snapshot();
    world.pass(600);
    assert!(before == world.tables.to_snapshot());
}

#[test]
fn a_returning_node_gets_its_share_of_tasks() {
    for (nodes, replicas, expect) in [
        (2, 2, vec![1, 1]),
        (2, 5, vec![2, 3]),
        (3, 6, vec![2, 2, 2]),
        (3, 7, vec![2, 2, 3]),
        (4, 3, vec![0, 1, 1, 1]),
        (4, 10, vec![2, 2, 3, 3]),
    ] {
        let mut world = lopsided(nodes, replicas, REBALANCE);
        let wanted = usize::try_from(replicas).expect("small");
        assert_eq!(counts(&world)[0], 0);
        watch(&mut world, 29, |world| assert_eq!(extra(world), 0, "the cooldown is not over"));
        watch(&mut world, 30, |world| {
            assert!(up(world) >= wanted, "{} of {wanted} run", up(world));
            assert!(extra(world) <= 1, "one at a time");
        });
        let mut spread = counts(&world);
        spread.sort_unstable();
        assert_eq!(spread, expect, "{replicas} tasks on {nodes} nodes");
        let before = world.tables.to_snapshot();
        world.new_leader();
        world.pass(600);
        assert!(before == world.tables.to_snapshot(), "an even spread doesn't change");
    }
}

#[test]
fn a_budget_is_respected_under_any_leader() {
    let labels = &[
        ("swarm.rebalance", "true"),
        ("swarm.rebalance.parallelism", "2"),
        ("swarm.rebalance.delay", "10s"),
        ("swarm.rebalance.cooldown", "0s"),
    ];
    let mut world = lopsided(2, 12, labels);
    // Each move takes five seconds, because the new task is monitored for that long.
    for round in 1..=3 {
        for _ in 0..14 {
            watch(&mut world, 1, |world| assert!(extra(world) <= 2));
            world.new_leader();
            assert_eq!(counts(&world)[0], 2 * round, "two every fifteen seconds");
        }
        world.pass(1);
    }
    world.pass(60);
    assert_eq!(counts(&world), [6, 6]);
}

#[test]
fn an_unstable_node_gets_no_tasks() {
    let mut world = lopsided(3, 6, REBALANCE);
    for _ in 0..5 {
        watch(&mut world, 25, |world| assert_eq!(extra(world), 0));
        world.down("swarm1");
        world.pass(2);
        world.up("swarm1");
    }
    assert_eq!(counts(&world), [0, 3, 3]);
    world.availability("swarm1", Availability::Pause);
    world.pass(100);
    world.availability("swarm1", Availability::Active);
    world.pass(29);
    assert_eq!(counts(&world), [0, 3, 3]);
    world.pass(15);
    assert_eq!(counts(&world), [2, 2, 2]);
}

#[test]
fn tasks_only_move_where_the_scheduler_would_place_them() {
    type Limit = fn(&mut ServiceSpec);
    let placement = |spec: &mut ServiceSpec, placement: Placement| {
        spec.task.get_or_insert_default().placement = Some(placement);
    };
    let constraint: Limit = |spec| {
        let constraints = vec!["node.id!=swarm1".to_owned()];
        let placement = Placement { constraints, ..Default::default() };
        spec.task.get_or_insert_default().placement = Some(placement);
    };
    let memory: Limit = |spec| {
        let reservations = Some(Resources { memory_bytes: 600, ..Default::default() });
        let resources = ResourceRequirements { reservations, ..Default::default() };
        spec.task.get_or_insert_default().resources = Some(resources);
    };
    let one_a_node = Placement { max_replicas: 1, ..Default::default() };
    for (case, limit, replicas, expect) in [
        ("a constraint", constraint, 4, vec![0, 2, 2]),
        ("memory for one", memory, 6, vec![1, 2, 3]),
    ] {
        let mut world = lopsided_with(3, replicas, REBALANCE, |spec| {
            limit(spec);
        });
        for node in ["swarm1", "swarm2", "swarm3"] {
            world.change::<Node>(node, |it| {
                let memory_bytes = if node == "swarm1" { 1000 } else { 10_000 };
                let resources = Resources { memory_bytes, ..Default::default() };
                it.description.get_or_insert_default().resources = Some(resources);
            });
        }
        world.pass(200);
        let mut spread = counts(&world);
        spread.sort_unstable();
        assert_eq!(spread, expect, "{case}");
        assert_eq!(extra(&world), 0);
    }
    // With a limit of one task per node, or a host port: only the free node can take a task.
    let mut world = lopsided_with(3, 2, REBALANCE, |spec| placement(spec, one_a_node));
    world.pass(200);
    assert_eq!(counts(&world), [0, 1, 1]);
    let mut world = lopsided_with(3, 4, REBALANCE, |spec| {
        let port = PortConfig {
            target_port: 80,
            published_port: 8080,
            publish_mode: PublishMode::Host as i32,
            ..Default::default()
        };
        spec.endpoint = Some(EndpointSpec { ports: vec![port], ..Default::default() });
    });
    world.pass(200);
    assert_eq!(counts(&world), [1, 1, 1]);
}

#[test]
fn preferences_come_before_an_even_spread() {
    // The first node is alone in its zone: it should have as many tasks as the other three together.
    let mut world = lopsided_with(4, 8, REBALANCE, |spec| {
        let over = SpreadOver { spread_descriptor: "node.labels.zone".into() };
        let preferences = vec![PlacementPreference { preference: Some(Preference::Spread(over)) }];
        spec.task.get_or_insert_default().placement =
            Some(Placement { preferences, ..Default::default() });
    });
    for (node, zone) in [("swarm1", "a"), ("swarm2", "b"), ("swarm3", "b"), ("swarm4", "b")] {
        world.change::<Node>(node, |node| {
            let annotations = node.spec.get_or_insert_default().annotations.get_or_insert_default();
            annotations.labels = [("zone".to_owned(), zone.to_owned())].into();
        });
    }
    world.pass(200);
    let spread = counts(&world);
    assert_eq!(spread[0], 4);
    assert!(spread[1..].iter().all(|count| [1, 2].contains(count)), "{spread:?}");
}

#[test]
fn no_task_moves_during_an_update() {
    let labels = &[("swarm.rebalance", "true"), ("swarm.rebalance.cooldown", "5s")];
    let mut world = lopsided_with(2, 4, labels, |spec| {
        let delay = Some(from_duration(Duration::from_secs(10)));
        spec.update = Some(UpdateConfig { parallelism: 1, delay, ..Default::default() });
    });
    world.update("s", |spec| set_image(spec, "new"));
    watch(&mut world, 35, |world| {
        assert!(world.tables.iter::<Task>().all(|task| task.moved.is_none()));
    });
    world.pass(60);
    assert_eq!(counts(&world), [2, 2]);

    // An update that fails is paused, and its tasks don't move.
    let mut world = lopsided(2, 4, labels);
    world.broken_image = Some("new".into());
    world.update("s", |spec| set_image(spec, "new"));
    world.pass(120);
    let moved = world.tables.iter::<Task>().filter(|task| task.moved.is_some());
    assert_eq!(moved.count(), 0);
}

#[test]
fn an_update_ends_moves_in_progress() {
    let mut world = lopsided(2, 4, REBALANCE);
    world.pass(29);
    world.skip(Duration::from_secs(1));
    world.plan();
    assert_eq!(extra(&world), 1, "a move has begun");
    world.update("s", |spec| set_image(spec, "new"));
    watch(&mut world, 60, |world| assert!(up(world) >= 3));
    let new = world.tables.iter::<Task>().filter(|task| is_running(task));
    let new = new.filter(|task| image(task) == Some("new"));
    assert_eq!((new.count(), counts(&world)), (4, vec![2, 2]));
}

#[test]
fn scaling_does_not_disturb_a_move() {
    for replicas in [2, 6] {
        let mut world = lopsided(2, 4, REBALANCE);
        world.pass(29);
        world.skip(Duration::from_secs(1));
        world.plan();
        assert_eq!(extra(&world), 1);
        world.scale("s", replicas);
        let half = usize::try_from(replicas / 2).expect("small");
        assert_eq!(counts(&world), [half, half]);
        assert_eq!(world.update_status("s").1, "", "scaling did not start an update");
    }
}

#[test]
fn a_task_stays_if_its_moves_fail_and_the_delays_grow() {
    let mut world = lopsided(2, 4, REBALANCE);
    let mut tried = Vec::new();
    let start = world.now;
    for _ in 0..400 {
        loop {
            world.plan();
            let on_first =
                |task: &Task| task.node_id == "swarm1" && task.state() < TaskState::Failed;
            let failing: Vec<String> = world
                .tables
                .iter::<Task>()
                .filter(|task| on_first(task) && task.state() == TaskState::Ready)
                .map(|task| task.id.clone())
                .collect();
            for id in &failing {
                tried.push(world.now.duration_since(start).expect("later").as_secs());
                world.report(id, TaskState::Failed);
            }
            assert_eq!(counts(&world), [0, 4]);
            if failing.is_empty() && !world.agents() {
                break;
            }
        }
        world.skip(Duration::from_secs(1));
        if tried.len() == 3 {
            world.new_leader();
        }
    }
    assert_eq!(tried, [30, 40, 60, 100, 180, 340]);
    world.pass(1000);
    assert_eq!(counts(&world), [2, 2]);
    assert!(world.tables.iter::<Task>().all(|task| task.move_failures.is_none()));
}

#[test]
fn a_node_that_lost_power_gets_its_share_when_it_returns() {
    let mut world = World::new(2);
    world.replicated("s", 12);
    label(&mut world, REBALANCE);
    world.pass(60);
    // The machine restarts so quickly that its node never counts as down, and reports that its containers are gone.
    let lost: Vec<String> = world.tables.tasks_by_node("swarm1").map(|it| it.id.clone()).collect();
    world.availability("swarm1", Availability::Pause);
    lost.iter().for_each(|id| world.report(id, TaskState::Failed));
    world.pass(10);
    assert_eq!(counts(&world), [0, 12]);
    world.availability("swarm1", Availability::Active);
    world.pass(90);
    assert_eq!(counts(&world), [6, 6]);
}

#[test]
fn a_node_where_moved_tasks_fail_costs_no_replica() {
    for (seconds, monitor) in [(1, None), (2, None), (4, None), (9, Some(10))] {
        let mut world = lopsided_with(3, 6, REBALANCE, |spec| {
            let monitor = monitor.map(|seconds| from_duration(Duration::from_secs(seconds)));
            spec.update = Some(UpdateConfig { parallelism: 1, monitor, ..Default::default() });
        });
        world.failing_node = Some(("swarm1".to_owned(), Duration::from_secs(seconds)));
        let mut tries = BTreeSet::new();
        for _ in 0..2 {
            watch(&mut world, 300, |world| {
                tries.extend(moved_to(world, "swarm1"));
                assert!(settled(world) >= 6, "{seconds}");
            });
            world.new_leader();
        }
        // At 30 s, and then after growing delays.
        let tries = tries.len();
        assert!((4..=6).contains(&tries), "{tries} tries in ten minutes, {seconds}");
        world.failing_node = None;
        world.pass(600);
        assert_eq!(counts(&world), [2, 2, 2]);
    }
}

#[test]
fn a_node_where_tasks_fail_later_is_not_chosen_again_immediately() {
    for (seconds, tries_max) in [(7, 8), (30, 8), (120, 7)] {
        let mut world = lopsided(3, 6, REBALANCE);
        world.failing_node = Some(("swarm1".to_owned(), Duration::from_secs(seconds)));
        let on_first = |world: &World| -> BTreeSet<String> {
            world.tables.tasks_by_node("swarm1").map(|task| task.id.clone()).collect()
        };
        let before = on_first(&world);
        let mut tries = BTreeSet::new();
        for _ in 0..10 {
            watch(&mut world, 120, |world| tries.extend(on_first(world)));
            world.new_leader();
        }
        let tries = tries.difference(&before).count();
        assert!(tries <= tries_max, "{seconds}: {tries} tasks on the bad node in 20 minutes");
        world.failing_node = None;
        world.pass(1200);
        assert_eq!(counts(&world), [2, 2, 2], "{seconds}");
    }
}

/// A service "s" whose tasks all run on the second of four nodes. The other nodes have returned, and tasks on the first
/// one fail `after` this many seconds.
fn beside_a_bad_node(replicas: u64, labels: &[(&str, &str)], after: u64) -> World {
    let mut world = World::new(4);
    let others = ["swarm1", "swarm3", "swarm4"];
    others.iter().for_each(|node| world.down(node));
    world.replicated("s", replicas);
    label(&mut world, labels);
    world.pass(60);
    others.iter().for_each(|node| world.up(node));
    world.failing_node = Some(("swarm1".to_owned(), Duration::from_secs(after)));
    world
}

#[test]
fn after_a_failed_move_another_node_is_tried_next() {
    // Tasks that fail during their trial period, and later ones.
    for after in [0, 3, 8] {
        for is_new_leader in [false, true] {
            for (replicas, labels, expect, tries_max) in [
                (1, DRAIN, [0, 0, 0, 1], 1),
                (6, DRAIN, [0, 0, 3, 3], 2),
                (2, REBALANCE, [0, 0, 1, 1], 1),
                // Only the bad node could make the spread more even in the end, so it is tried occasionally.
                (6, REBALANCE, [0, 2, 2, 2], 4),
            ] {
                let mut world = beside_a_bad_node(replicas, labels, after);
                if labels == DRAIN {
                    world.availability("swarm2", Availability::Drain);
                }
                let mut tries = BTreeSet::new();
                let mut is_reached = false;
                for _ in 0..12 {
                    watch(&mut world, 10, |world| {
                        tries.extend(moved_to(world, "swarm1"));
                        let mut spread = counts(world);
                        spread.sort_unstable();
                        is_reached |= spread == expect;
                    });
                    if is_new_leader {
                        world.new_leader();
                    }
                }
                let case = format!("{replicas} {labels:?} after {after}, new: {is_new_leader}");
                assert!(is_reached, "{case}: {:?}", counts(&world));
                let tries = tries.len();
                assert!((1..=tries_max).contains(&tries), "{case}: {tries} tries");
            }
        }
    }
}

#[test]
fn if_all_nodes_fail_they_are_tried_in_turn_with_growing_delays() {
    for nodes in [2, 4] {
        let mut world = World::new(nodes);
        world.replicated("s", 1);
        label(&mut world, DRAIN);
        world.pass(60);
        let home = world.running().into_keys().next().expect("one runs").to_owned();
        world.availability(&home, Availability::Drain);
        let mut tried = Vec::new();
        let mut at = Vec::new();
        let start = world.now;
        for _ in 0..400 {
            watch(&mut world, 1, |_| {});
            let is_moved = |task: &&Arc<Task>| {
                task.moved.is_some() && task.desired_state() == TaskState::Running
            };
            let moved = world.tables.iter::<Task>().find(is_moved).cloned();
            if let Some(task) = moved {
                tried.push(task.node_id.clone());
                at.push(world.now.duration_since(start).expect("later").as_secs());
                world.report(&task.id, TaskState::Failed);
            }
        }
        let pauses: Vec<u64> =
            at.array_windows().map(|[previous, next]| *next - *previous).collect();
        assert_eq!(pauses, [10, 20, 40, 80, 160]);
        let others = nodes - 1;
        let first: BTreeSet<_> = tried[..others].iter().collect();
        assert_eq!(first.len(), others, "{tried:?}");
        assert_eq!(tried[others..], tried[..tried.len() - others], "in turn");
        assert_eq!(world.running().into_iter().collect::<Vec<_>>(), [(home.as_str(), 1)]);
    }
}

#[test]
fn a_task_on_trial_stops_if_its_move_is_no_longer_wanted() {
    type Change = fn(&mut World);
    let label_gone: Change = |world| label(world, &[("swarm.hold", "1h")]);
    let node_down: Change = |world| world.down("swarm1");
    let drained: Change = |world| world.availability("swarm1", Availability::Drain);
    for (case, change) in [("label", label_gone), ("down", node_down), ("drained", drained)] {
        let hold = [REBALANCE, &[("swarm.hold", "1h")]].concat();
        let mut world = lopsided(2, 4, &[]);
        label(&mut world, &hold);
        world.pass(34);
        assert_eq!((counts(&world), extra(&world)), (vec![1, 4], 1), "one is on trial");
        change(&mut world);
        watch(&mut world, 60, |world| {
            let on_second = counts(world)[1];
            assert!(on_second >= 4, "{case}: {on_second}");
        });
    }
}

#[test]
fn a_leader_whose_clock_was_ahead_does_not_block_moves() {
    let mut world = lopsided(2, 4, REBALANCE);
    let hours_ahead = from_system_time(world.now + Duration::from_secs(7200));
    let stays = world.tables.iter::<Task>().find(|task| is_running(task)).map(|it| it.id.clone());
    world.change::<Task>(&stays.expect("one runs"), |task| {
        let failures = MoveFailures { count: 1, last_at: Some(hours_ahead), ..Default::default() };
        task.move_failures = Some(Box::new(failures));
    });
    world.pass(60);
    assert_eq!(counts(&world), [2, 2]);
}

#[test]
fn a_slot_that_loses_its_old_task_during_a_move_continues_with_the_new_one() {
    type Loss = fn(&mut World, &str, &str);
    let fails: Loss = |world, id, _| world.report(id, TaskState::Failed);
    let goes_down: Loss = |world, _, node| world.down(node);
    for lose in [fails, goes_down] {
        let mut world = lopsided(2, 4, REBALANCE);
        world.pass(29);
        world.skip(Duration::from_secs(1));
        world.plan();
        let new = world.tables.iter::<Task>().find(|task| task.moved.is_some()).cloned();
        let new = new.expect("a move has begun");
        let old = new.moved.as_ref().expect("moved").task_id.clone();
        assert_eq!(new.state(), TaskState::Assigned);
        lose(&mut world, &old, "swarm2");
        world.settle();
        assert!(is_running(world.tables.get::<Task>(&new.id).expect("exists")));
        let slot = world.tables.tasks_by_slot("s", new.slot);
        let runnable = slot.filter(|task| task.desired_state() <= TaskState::Running);
        assert_eq!(runnable.count(), 1, "no third task");
        world.up("swarm2");
        world.pass(600);
        assert_eq!(counts(&world), [2, 2]);
    }
}

#[test]
fn moves_do_not_count_as_restarts() {
    let mut world = lopsided_with(2, 2, REBALANCE, |spec| {
        let condition = RestartCondition::Any as i32;
        let delay = Some(from_duration(Duration::from_secs(1)));
        let restart = RestartPolicy { condition, delay, max_attempts: 1, ..Default::default() };
        spec.task.get_or_insert_default().restart = Some(restart);
    });
    world.pass(60);
    assert_eq!(counts(&world), [1, 1]);
    world.new_leader();
    let moved = world.tables.iter::<Task>().find(|task| task.moved.is_some() && is_running(task));
    let moved = moved.map(|task| task.id.clone()).expect("one was moved");
    world.report(&moved, TaskState::Failed);
    world.pass(10);
    assert_eq!(settled(&world), 2);
}

/// A service with these labels on three nodes, the first of which is drained.
fn drained(replicas: u64, config: UpdateConfig, labels: &[(&str, &str)]) -> World {
    let mut world = World::new(3);
    world.replicated("s", replicas);
    label(&mut world, labels);
    world.change::<Service>("s", |service| {
        service.spec.get_or_insert_default().update = Some(config);
    });
    world.pass(60);
    world.availability("swarm1", Availability::Drain);
    world
}

fn at_a_time(parallelism: u64) -> UpdateConfig {
    UpdateConfig { parallelism, ..Default::default() }
}

#[test]
fn a_drained_node_keeps_tasks_until_their_replacements_run() {
    for (parallelism, extra_max) in [(1, 1), (2, 2), (0, 4)] {
        let mut world = drained(12, at_a_time(parallelism), DRAIN);
        let mut most = 0;
        watch(&mut world, 25, |world| {
            assert!(up(world) >= 12, "{} run", up(world));
            most = most.max(extra(world));
        });
        assert_eq!(most, extra_max);
        assert_eq!(counts(&world), [0, 6, 6]);
        let before = world.tables.to_snapshot();
        world.new_leader();
        world.pass(600);
        assert!(before == world.tables.to_snapshot(), "a settled cluster doesn't change");
    }
}

#[test]
fn a_drain_does_not_roll_out_a_paused_update() {
    let config = UpdateConfig {
        parallelism: 1,
        failure_action: FailureAction::Pause as i32,
        ..Default::default()
    };
    let mut world = drained(9, config, DRAIN);
    world.availability("swarm1", Availability::Active);
    world.pass(60);
    world.broken_image = Some("broken".into());
    world.update("s", |spec| set_image(spec, "broken"));
    world.pass(60);
    assert_eq!(world.update_status("s").0, UpdateState::Paused);
    let home = world.running().into_keys().next().expect("some run").to_owned();
    let before = up(&world);
    world.availability(&home, Availability::Drain);
    world.new_leader();
    watch(&mut world, 100, |world| assert_eq!(up(world), before));
    let reasons = |world: &World| -> Vec<String> {
        let running = world.tables.iter::<Task>().filter(|task| is_running(task));
        let status = running.filter_map(|task| task.status.clone().map(|it| (task, it.err)));
        let reasons = status.filter(|(_, reason)| !reason.is_empty());
        reasons.map(|(task, reason)| format!("{} {reason}", task.node_id)).collect()
    };
    let expect = format!("{home} stays on its drained node: the update of its service is paused");
    let reported = reasons(&world);
    assert!(
        !reported.is_empty() && reported.iter().all(|reason| *reason == expect),
        "{reported:?}"
    );
    assert_eq!(reported.len(), world.running()[home.as_str()]);

    // When the node is active again, the reason is removed; and an update that works is rolled out.
    world.availability(&home, Availability::Active);
    world.pass(10);
    assert_eq!(reasons(&world), [""; 0]);
    world.availability(&home, Availability::Drain);
    world.update("s", |spec| set_image(spec, "mended"));
    world.pass(200);
    assert_eq!((up(&world), world.running().get(home.as_str())), (9, None));
    assert_eq!(reasons(&world), [""; 0]);
}

#[test]
fn a_drain_works_as_in_docker_unless_the_service_asks_otherwise() {
    for labels in [&[][..], &[("swarm.drain", "stop-first")], &[("swarm.drain", "bad")]] {
        let mut world = drained(6, at_a_time(1), labels);
        world.plan();
        assert_eq!(counts(&world), [0, 2, 2], "{labels:?}");
    }
}

#[test]
fn a_drain_respects_the_delay() {
    let delay = Some(from_duration(Duration::from_secs(10)));
    let mut world = drained(6, UpdateConfig { parallelism: 1, delay, ..Default::default() }, DRAIN);
    for (seconds, left) in [(14, 1), (7, 0)] {
        watch(&mut world, seconds, |world| assert!(extra(world) <= 1));
        world.new_leader();
        assert_eq!(counts(&world)[0], left);
    }
}

#[test]
fn a_task_that_fits_on_no_other_node_stays_and_reports_the_reason() {
    let mut world = World::new(2);
    world.replicated("s", 2);
    label(&mut world, DRAIN);
    world.change::<Service>("s", |service| {
        let placement = Placement { max_replicas: 1, ..Default::default() };
        let spec = service.spec.get_or_insert_default();
        spec.task.get_or_insert_default().placement = Some(placement);
    });
    world.pass(60);
    world.availability("swarm1", Availability::Drain);
    world.pass(600);
    assert_eq!(counts(&world), [1, 1]);
    let waiting = world.tables.iter::<Task>().find(|task| task.node_id.is_empty()).cloned();
    let waiting = waiting.expect("one waits");
    let status = waiting.status.as_ref().map(|status| status.err.clone());
    let expect =
        "no suitable node (1 node not available for new tasks; max replicas per node limit exceed)";
    assert_eq!(status.as_deref(), Some(expect));
    // The node becomes active again: the waiting replacement is deleted.
    world.availability("swarm1", Availability::Active);
    world.pass(10);
    assert!(world.tables.get::<Task>(&waiting.id).is_none());
    assert_eq!((counts(&world), extra(&world)), (vec![1, 1], 0));
}

#[test]
fn a_drain_stops_when_the_node_is_active_again() {
    let delay = Some(from_duration(Duration::from_secs(10)));
    let mut world = drained(9, UpdateConfig { parallelism: 1, delay, ..Default::default() }, DRAIN);
    world.pass(5);
    assert_eq!(counts(&world)[0], 2);
    world.skip(Duration::from_secs(11));
    world.plan();
    assert_eq!(extra(&world), 1, "the second has begun");
    world.availability("swarm1", Availability::Active);
    world.pass(100);
    assert_eq!((counts(&world)[0], up(&world), extra(&world)), (2, 9, 0));
}

#[test]
fn tasks_of_a_drained_node_that_goes_down_are_replaced_immediately() {
    let delay = Some(from_duration(Duration::from_secs(3600)));
    for begun in [false, true] {
        let mut world =
            drained(9, UpdateConfig { parallelism: 1, delay, ..Default::default() }, DRAIN);
        if begun {
            world.plan();
            assert_eq!(extra(&world), 1);
        }
        world.down("swarm1");
        world.settle();
        assert_eq!(up(&world), 9);
        assert_eq!(extra(&world), 0);
    }
}

#[test]
fn a_service_without_the_label_is_drained_immediately() {
    let delay = Some(from_duration(Duration::from_secs(3600)));
    let mut world = drained(9, UpdateConfig { parallelism: 1, delay, ..Default::default() }, DRAIN);
    world.pass(5);
    assert_eq!(counts(&world)[0], 2);
    world.update("s", |spec| spec.annotations.get_or_insert_default().labels.clear());
    world.plan();
    assert_eq!(counts(&world)[0], 0);
    world.pass(10);
    assert_eq!(up(&world), 9);
}

#[test]
fn scaling_down_removes_tasks_on_drained_nodes_first() {
    let delay = Some(from_duration(Duration::from_secs(3600)));
    let mut world = drained(9, UpdateConfig { parallelism: 1, delay, ..Default::default() }, DRAIN);
    world.settle();
    world.scale("s", 7);
    assert_eq!((counts(&world)[0], up(&world)), (0, 7));
}

#[test]
fn a_large_drain_is_planned_in_portions() {
    let mut world = World::new(3);
    world.replicated("s", 3000);
    label(&mut world, DRAIN);
    world.change::<Service>("s", |service| {
        service.spec.get_or_insert_default().update = Some(at_a_time(0));
    });
    world.pass(10);
    world.availability("swarm1", Availability::Drain);
    let most = world.plan_counting();
    assert!(most <= 1000, "{most}");
    assert_eq!(extra(&world), 1000);
}
