//! The trial of a new version, and commands that arrive while it lasts.

use std::time::Duration;

use swarm_proto::timestamp::from_duration;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::restart_policy::RestartCondition;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::update_config::{FailureAction, UpdateOrder};
use swarm_proto::v1::update_status::UpdateState;
use swarm_proto::v1::{GlobalService, Service, ServiceSpec, Task, UpdateConfig};

use super::world::{CRASHING, World, image, is_running, set_image};
use crate::options::scale::set_replicas;

/// A service "s" of the image "alpine" on three nodes, which is updated one task at a time.
fn world(replicas: u64, adjust: impl FnOnce(&mut ServiceSpec)) -> World {
    let mut world = World::sharing_images(3);
    world.replicated("s", replicas);
    world.change::<Service>("s", |service| {
        let spec = service.spec.get_or_insert_default();
        spec.update = Some(UpdateConfig { parallelism: 1, ..UpdateConfig::default() });
        adjust(spec);
    });
    world.pass(60);
    world
}

fn config(spec: &mut ServiceSpec) -> &mut UpdateConfig {
    spec.update.get_or_insert_default()
}

fn running(world: &World, wanted: &str) -> usize {
    let tasks = world.tables.iter::<Task>().filter(|task| is_running(task));
    tasks.filter(|task| image(task) == Some(wanted)).count()
}

/// Lets time pass second by second, so that tasks crash when they are due.
fn tick(world: &mut World, seconds: u64) {
    (0..seconds).for_each(|_| world.pass(1));
}

#[test]
fn half_of_the_slots_wait_for_the_monitoring_period_or_ten_seconds() {
    for (replicas, monitor, at_once, seconds) in [(6, 5, 3, 5), (5, 2, 2, 2), (2, 600, 1, 10)] {
        let monitor = Some(from_duration(Duration::from_secs(monitor)));
        let mut world = world(replicas, |spec| config(spec).monitor = monitor);
        world.update("s", |spec| set_image(spec, "new"));
        world.pass(1);
        world.change_leader();
        world.pass(seconds - 2);
        assert_eq!(running(&world, "new"), at_once);
        let waits = format!("update in progress; waits until a new task has run for {seconds}s");
        assert_eq!(world.update_status("s").1, waits);
        world.pass(1);
        assert_eq!(running(&world, "new") as u64, replicas);
        assert_eq!(world.update_status("s").1, "update in progress");
    }
}

#[test]
fn an_update_that_tolerates_all_failures_of_its_trial_still_ends() {
    for condition in [RestartCondition::Any, RestartCondition::None] {
        let mut world = world(6, |spec| {
            config(spec).max_failure_ratio = 0.5;
            let task = spec.task.get_or_insert_default();
            task.restart.get_or_insert_default().set_condition(condition);
        });
        world.update("s", |spec| set_image(spec, CRASHING));
        tick(&mut world, 30);
        assert_eq!(world.update_status("s").0, UpdateState::Paused, "{condition:?}");
        assert_eq!(running(&world, "alpine"), 3, "{condition:?}");
    }
}

#[test]
fn with_start_first_the_only_replica_outlives_a_crashing_version() {
    let mut world = world(1, |spec| config(spec).set_order(UpdateOrder::StartFirst));
    world.update("s", |spec| set_image(spec, CRASHING));
    tick(&mut world, 30);
    assert_eq!(world.update_status("s").0, UpdateState::Paused);
    assert_eq!((running(&world, "alpine"), running(&world, CRASHING)), (1, 0));

    world.update("s", |spec| set_image(spec, "new"));
    tick(&mut world, 5);
    assert_eq!((running(&world, "alpine"), running(&world, "new")), (0, 1));
}

#[test]
fn a_rollback_keeps_the_replicas_that_were_set_during_the_update() {
    for replicas in [3, 8] {
        let mut world = world(6, |spec| config(spec).set_failure_action(FailureAction::Rollback));
        world.update("s", |spec| set_image(spec, CRASHING));
        world.pass(1);
        world.update("s", |spec| set_replicas(spec, replicas));
        world.pass(1);
        assert!(running(&world, "alpine") >= 2, "the working tasks must stay");
        tick(&mut world, 30);
        assert_eq!(world.update_status("s").0, UpdateState::RollbackCompleted);
        assert_eq!(running(&world, "alpine") as u64, replicas);
    }
}

#[test]
fn a_paused_node_keeps_its_task_and_holds_no_other_slot() {
    let mut world = world(3, |spec| {
        spec.task.get_or_insert_default().placement.get_or_insert_default().max_replicas = 1;
    });
    world.availability("swarm1", Availability::Pause);
    world.update("s", |spec| set_image(spec, "new"));
    world.pass(60);
    assert_eq!((running(&world, "alpine"), running(&world, "new")), (1, 2));
    let old = world.tables.tasks_by_node("swarm1").find(|task| is_running(task)).expect("runs");
    let note = old.status.as_ref().map(|status| &*status.err);
    assert_eq!(
        note,
        Some("runs until swarm1 is active again, or another node can take the next task")
    );

    world.availability("swarm1", Availability::Active);
    world.pass(60);
    assert_eq!((world.update_status("s").0, running(&world, "new")), (UpdateState::Completed, 3));
}

#[test]
fn a_new_task_that_loses_its_node_does_not_end_the_trial() {
    let mut world = world(1, |spec| config(spec).set_order(UpdateOrder::StartFirst));
    // This keeps the new task off the old one's node.
    let old_node = world.running().into_keys().next().expect("a task runs").to_owned();
    world.availability(&old_node, Availability::Pause);
    world.update("s", |spec| set_image(spec, CRASHING));
    tick(&mut world, 1);
    let new_node =
        world.running().into_keys().find(|node| *node != old_node).expect("two run").to_owned();
    world.availability(&new_node, Availability::Drain);
    tick(&mut world, 30);
    assert_eq!((world.update_status("s").0, running(&world, "alpine")), (UpdateState::Paused, 1));
}

#[test]
fn a_task_that_takes_no_traffic_passes_no_trial() {
    let mut world = world(2, |_| {});
    world.update("s", |spec| set_image(spec, "new"));
    world.pass(3);
    let new = world.tables.iter::<Task>().find(|task| image(task) == Some("new"));
    let id = new.expect("a new task").id.clone();
    world.change::<Task>(&id, |task| task.status.get_or_insert_default().is_withdrawn = true);
    world.pass(60);
    assert_eq!(running(&world, "alpine"), 1);
}

#[test]
fn a_global_service_has_a_trial_when_its_paused_nodes_become_active() {
    let nodes = ["swarm1", "swarm2", "swarm3"];
    let mut world = world(0, |spec| spec.mode = Some(Mode::Global(GlobalService {})));
    nodes.iter().for_each(|node| world.availability(node, Availability::Pause));
    world.update("s", |spec| set_image(spec, CRASHING));
    world.pass(60);
    nodes.iter().for_each(|node| world.availability(node, Availability::Active));
    tick(&mut world, 30);
    assert_eq!((world.update_status("s").0, running(&world, "alpine")), (UpdateState::Paused, 2));
}

#[test]
fn an_outdated_task_that_returns_with_its_node_is_updated() {
    let mut world = world(1, |spec| {
        let task = spec.task.get_or_insert_default();
        task.restart.get_or_insert_default().set_condition(RestartCondition::None);
        task.placement.get_or_insert_default().constraints.push("node.id==swarm1".to_owned());
    });
    world.stalled_image = Some("new".into());
    world.update("s", |spec| set_image(spec, "new"));
    world.pass(1);
    world.down("swarm1");
    world.pass(60);
    world.stalled_image = None;
    world.up("swarm1");
    world.pass(60);
    assert_eq!((running(&world, "alpine"), running(&world, "new")), (0, 1));
}
