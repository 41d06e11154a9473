//! Updates while nodes change, are paused or lost, and while leaders change: outdated tasks wait for their turn.

use std::sync::Arc;
use std::time::Duration;

use swarm_proto::timestamp::from_duration;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::update_config::FailureAction;
use swarm_proto::v1::update_status::UpdateState;
use swarm_proto::v1::{
    GlobalService, Node, ReplicatedService, Service, ServiceSpec, Task, UpdateConfig,
};

use super::world::{World, image, is_running, set_image};

/// A service "s" with tasks on three nodes, which is updated one task at a time with a delay of a minute.
fn world(mode: Mode, adjust: impl FnOnce(&mut ServiceSpec)) -> World {
    let mut world = World::new(3);
    for node in ["swarm1", "swarm2", "swarm3"] {
        label(&mut world, node, "zone", "a");
    }
    world.service("s", mode);
    world.change::<Service>("s", |service| {
        let spec = service.spec.get_or_insert_default();
        let delay = Some(from_duration(Duration::from_secs(60)));
        let failure_action = FailureAction::Pause as i32;
        spec.update =
            Some(UpdateConfig { parallelism: 1, delay, failure_action, ..Default::default() });
        adjust(spec);
    });
    world.pass(60);
    world
}

fn label(world: &mut World, node: &str, key: &str, value: &str) {
    world.change::<Node>(node, |node| {
        let annotations = node.spec.get_or_insert_default().annotations.get_or_insert_default();
        annotations.labels.insert(key.to_owned(), value.to_owned());
    });
}

fn constrain(spec: &mut ServiceSpec, constraint: &str) {
    let placement = spec.task.get_or_insert_default().placement.get_or_insert_default();
    placement.constraints = vec![constraint.to_owned()];
}

fn running(world: &World, wanted: &str) -> usize {
    let tasks = world.tables.iter::<Task>().filter(|task| is_running(task));
    tasks.filter(|task| image(task) == Some(wanted)).count()
}

#[test]
fn a_paused_update_keeps_outdated_tasks_even_if_their_nodes_change() {
    let mut world = world(Mode::Global(GlobalService {}), |_| {});
    world.broken_image = Some("broken".into());
    world.update("s", |spec| set_image(spec, "broken"));
    world.pass(60);
    assert_eq!((world.update_status("s").0, running(&world, "alpine")), (UpdateState::Paused, 2));
    label(&mut world, "swarm1", "x", "1");
    label(&mut world, "swarm2", "x", "1");
    label(&mut world, "swarm3", "x", "1");
    world.pass(60);
    world.change_leader();
    world.pass(60);
    assert_eq!(running(&world, "alpine"), 2);
}

#[test]
fn new_constraints_do_not_replace_tasks_before_their_turn() {
    let mode = Mode::Replicated(ReplicatedService { replicas: 6 });
    let mut world = world(mode, |spec| constrain(spec, "node.labels.zone==a"));
    world.create(super::world::node("swarm4"));
    label(&mut world, "swarm4", "zone", "b");
    world.update("s", |spec| constrain(spec, "node.labels.zone==b"));
    world.pass(1);
    assert_eq!((world.running().get("swarm4").copied(), running(&world, "alpine")), (Some(1), 6));
    label(&mut world, "swarm1", "x", "1");
    world.change_leader();
    // A new leader doesn't know when the first task was replaced, and continues with the next one.
    world.pass(10);
    assert_eq!((world.running().get("swarm4").copied(), running(&world, "alpine")), (Some(2), 6));
    world.pass(600);
    assert_eq!(world.running().get("swarm4").copied(), Some(6));

    // Tasks that the update didn't have to replace are checked against the new constraints once it has ended.
    world.update("s", |spec| constrain(spec, "node.labels.zone!=a"));
    world.pass(600);
    label(&mut world, "swarm1", "zone", "c");
    label(&mut world, "swarm4", "zone", "a");
    world.pass(60);
    assert_eq!(world.running().get("swarm1").copied(), Some(6));
}

#[test]
fn a_replica_that_fits_on_no_node_does_not_block_the_others() {
    let mode = Mode::Replicated(ReplicatedService { replicas: 3 });
    let mut world = world(mode, |spec| {
        spec.task.get_or_insert_default().placement.get_or_insert_default().max_replicas = 1;
    });
    world.down("swarm2");
    world.pass(60);
    assert_eq!(running(&world, "alpine"), 2);
    world.update("s", |spec| set_image(spec, "new"));
    world.pass(300);
    assert_eq!((running(&world, "new"), running(&world, "alpine")), (2, 0));
    assert_eq!(world.update_status("s").0, UpdateState::Updating, "one is missing");
    world.up("swarm2");
    world.pass(60);
    assert_eq!((running(&world, "new"), world.update_status("s").0), (3, UpdateState::Completed));
}

#[test]
fn a_paused_node_keeps_its_task_until_it_is_active_again() {
    // During the update, and after it.
    for pause in [30, 600] {
        let mut world = world(Mode::Global(GlobalService {}), |_| {});
        world.update("s", |spec| set_image(spec, "new"));
        world.pass(1);
        let is_left = |task: &&Arc<Task>| is_running(task) && image(task) == Some("alpine");
        let left = world.tables.iter::<Task>().find(is_left);
        let node = left.map(|task| task.node_id.clone()).expect("two are left");
        world.availability(&node, Availability::Pause);
        world.pass(130);
        assert_eq!((running(&world, "new"), running(&world, "alpine")), (2, 1));
        world.pass(pause);
        assert_eq!((running(&world, "new"), running(&world, "alpine")), (2, 1));
        world.availability(&node, Availability::Active);
        world.pass(130);
        assert_eq!((running(&world, "new"), running(&world, "alpine")), (3, 0));
        assert_eq!(world.update_status("s").0, UpdateState::Completed);
    }
}
