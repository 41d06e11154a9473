//! When a node is told to stop a task.

use swarm_proto::v1::assignment::Item;
use swarm_proto::v1::assignment_change::AssignmentAction;
use swarm_proto::v1::{Meta, Version};

use super::*;
use crate::AssignmentSet;

/// `t2` runs on `n1`, on the networks `a` and `b`. `n2` follows `a`, and `n3` follows `b`.
fn start() -> (World, AssignmentSet) {
    let mut world = World::new();
    world.put(task(2, 1, &["a", "b"]));
    world.put(task(3, 2, &["a"]));
    world.put(task(4, 3, &["b"]));
    world.publish();
    let mut set = AssignmentSet::new("n1");
    assert_eq!(told(&mut world, &mut set), "t2:Running");
    (world, set)
}

fn stop(world: &mut World) {
    world.put(in_state(task(2, 1, &["a", "b"]), TaskState::Running, TaskState::Shutdown));
}

/// The next changes of `n1`'s assignments.
fn told(world: &mut World, set: &mut AssignmentSet) -> String {
    let held = world.publisher.held_tasks(&"n1".into(), &world.tables);
    let changes = set.reconcile_holding(&world.tables, &held).into_iter();
    let words = changes.filter_map(|change| match (change.action(), change.assignment?.item?) {
        (AssignmentAction::Remove, Item::Task(task)) => Some(format!("-{}", task.id)),
        (_, Item::Task(task)) => Some(format!("{}:{:?}", task.id, task.desired_state())),
        _ => None,
    });
    words.collect::<Vec<_>>().join(" ")
}

/// Acknowledges a snapshot. Returns whether that released a task of `n1`.
fn acknowledge(world: &mut World, node_id: &str) -> bool {
    let frame = Follower::new(node_id).pull(&mut world.publisher).expect("a frame");
    assert!(frame.wants_acknowledgement);
    world.publisher.acknowledge(world.now, &node_id.into(), frame.sequence).released.contains("n1")
}

#[test]
fn a_stop_waits_for_the_followers_of_all_networks() {
    let delete: fn(&mut World) = |world| world.delete::<Task>("t2");
    for (change, expect) in [(stop as fn(&mut World), "t2:Shutdown"), (delete, "-t2")] {
        let (mut world, mut set) = start();
        let old = world.publisher.sequence();
        change(&mut world);
        assert_eq!(told(&mut world, &mut set), "", "before the round");
        assert!(world.publish().released.contains("n1"));
        world.publisher.acknowledge(world.now, &"n3".into(), old);
        assert!(!acknowledge(&mut world, "n2"));
        let sequence = world.publisher.sequence();
        world.publisher.acknowledge(world.now, &"n1".into(), sequence);
        assert_eq!(told(&mut world, &mut set), "");
        assert_eq!(told(&mut world, &mut AssignmentSet::new("n1")), "t2:Running", "a new session");
        assert!(acknowledge(&mut world, "n3"));
        assert_eq!(told(&mut world, &mut set), expect);
        assert_eq!(world.publisher.wakeup(), None);
    }
}

#[test]
fn a_silent_follower_delays_a_stop_by_two_seconds() {
    let (mut world, mut set) = start();
    stop(&mut world);
    world.publish();
    let deadline = world.now + ACKNOWLEDGEMENT_WAIT_MAX;
    assert_eq!(world.publisher.wakeup(), Some(deadline));
    assert_eq!(world.publisher.tick(deadline - Duration::from_millis(1)), Wakeups::default());
    assert!(world.publisher.tick(deadline).released.contains("n1"));
    assert_eq!(told(&mut world, &mut set), "t2:Shutdown");
}

#[test]
fn a_distant_follower_has_ten_round_trips_more() {
    let (mut world, _) = start();
    let mut distant = node(2, NodeState::Ready);
    distant.status.get_or_insert_default().round_trip_ms = 300;
    world.put(distant);
    stop(&mut world);
    world.publish();
    let deadline = world.now + Duration::from_secs(5);
    assert_eq!(world.publisher.tick(deadline - Duration::from_millis(1)), Wakeups::default());
    assert!(world.publisher.tick(deadline).released.contains("n1"));
}

#[test]
fn a_node_that_is_down_is_not_awaited() {
    let (mut world, mut set) = start();
    world.put(node(2, NodeState::Down));
    stop(&mut world);
    world.publish();
    assert!(!acknowledge(&mut world, "n1"));
    world.put(node(3, NodeState::Down));
    assert!(world.publish().released.contains("n1"));
    assert_eq!(told(&mut world, &mut set), "t2:Shutdown");
}

#[test]
fn a_new_leader_drains_again() {
    let (mut world, _) = start();
    stop(&mut world);
    world.put(node(3, NodeState::Unknown));
    world.publisher = Publisher::new(world.now, &world.tables);
    let mut set = AssignmentSet::new("n1");
    assert_eq!(told(&mut world, &mut set), "t2:Running");
    assert_eq!(["n1", "n2", "n3"].map(|id| acknowledge(&mut world, id)), [false, false, true]);
    assert_eq!(told(&mut world, &mut set), "t2:Shutdown");
}

#[test]
fn tasks_that_do_not_serve_are_not_delayed() {
    for (networks, state) in [(&[][..], TaskState::Running), (&["a"], TaskState::Starting)] {
        let (mut world, mut set) = start();
        world.put(in_state(task(9, 1, networks), state, TaskState::Running));
        world.publish();
        assert_eq!(told(&mut world, &mut set), "t9:Running");
        world.put(in_state(task(9, 1, networks), state, TaskState::Shutdown));
        assert_eq!(told(&mut world, &mut set), "t9:Shutdown");
    }
}

#[test]
fn a_removal_counts_as_applied_when_the_followers_have_acknowledged_it() {
    let versioned = |task: Task, index| {
        let meta = Some(Meta { version: Some(Version { index }), ..Meta::default() });
        Task { meta, ..task }
    };
    let (mut world, _) = start();
    world.put(versioned(task(9, 1, &["a"]), 10));
    world.publish();
    assert_eq!(world.publisher.applied_version(), 10, "an addition is not awaited");
    world.put(versioned(in_state(task(9, 1, &["a"]), TaskState::Failed, TaskState::Running), 11));
    world.publish();
    for (node_id, version) in [("n1", 10), ("n2", 11)] {
        acknowledge(&mut world, node_id);
        assert_eq!(world.publisher.applied_version(), version);
    }
    world.publisher = Publisher::new(world.now, &world.tables);
    assert_eq!(world.publisher.applied_version(), 0, "a new leader knows nothing");
    world.publisher.tick(world.now + ACKNOWLEDGEMENT_WAIT_MAX);
    assert_eq!(world.publisher.applied_version(), 11);
}
