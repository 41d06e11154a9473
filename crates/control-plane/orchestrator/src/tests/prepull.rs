//! Updates and drains that keep the old task until the node of its successor has the image.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_proto::v1::disk_report::Level;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::port_config::PublishMode;
use swarm_proto::v1::restart_policy::RestartCondition;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::update_config::{FailureAction, UpdateOrder};
use swarm_proto::v1::update_status::UpdateState;
use swarm_proto::v1::{
    DiskReport, EndpointSpec, GlobalService, Node, PortConfig, ReplicatedService, Service,
    ServiceSpec, Task, TaskState, UpdateConfig, VolumeAttachment,
};

use super::world::{World, image, is_running, set_image};
use crate::task::is_runnable;

/// Changes the specification of a new service.
pub(super) type Shape = fn(&mut ServiceSpec);

/// Services with one task on each of three nodes. With a host port, a successor gets no node while the old task runs.
pub(super) const SHAPES: [Shape; 6] =
    [plain, global, with_port, global_with_port, one_a_node, apart];

fn plain(_: &mut ServiceSpec) {}

fn single(spec: &mut ServiceSpec) {
    spec.mode = Some(Mode::Replicated(ReplicatedService { replicas: 1 }));
}

fn global(spec: &mut ServiceSpec) {
    spec.mode = Some(Mode::Global(GlobalService {}));
}

fn with_port(spec: &mut ServiceSpec) {
    let publish_mode = PublishMode::Host as i32;
    let port =
        PortConfig { target_port: 80, published_port: 80, publish_mode, ..Default::default() };
    spec.endpoint = Some(EndpointSpec { ports: vec![port], ..Default::default() });
}

fn global_with_port(spec: &mut ServiceSpec) {
    global(spec);
    with_port(spec);
}

fn start_first_with_port(spec: &mut ServiceSpec) {
    with_port(spec);
    spec.update.get_or_insert_default().set_order(UpdateOrder::StartFirst);
}

fn one_a_node(spec: &mut ServiceSpec) {
    spec.task.get_or_insert_default().placement.get_or_insert_default().max_replicas = 1;
}

fn apart(spec: &mut ServiceSpec) {
    let placement = spec.task.get_or_insert_default().placement.get_or_insert_default();
    placement.constraints = vec!["service.name!=s".to_owned()];
}

/// Runs the service "s" with three replicas. The fetch of the image "slow" stalls, and "typo" doesn't exist.
pub(super) fn start(mut world: World, shape: impl FnOnce(&mut ServiceSpec)) -> World {
    world.stalled_image = Some("slow".into());
    world.absent_image = Some("typo".into());
    world.replicated("s", 3);
    world.change::<Service>("s", |service| {
        let spec = service.spec.get_or_insert_default();
        spec.update = Some(UpdateConfig { parallelism: 1, ..Default::default() });
        shape(spec);
    });
    world.pass(60);
    world
}

fn world(shape: Shape) -> World {
    start(World::sharing_images(3), shape)
}

fn all_shapes() -> impl Iterator<Item = Shape> {
    SHAPES.into_iter().chain([start_first_with_port as Shape])
}

fn tasks(world: &World, condition: impl Fn(&Task) -> bool) -> Vec<Arc<Task>> {
    world.tables.iter::<Task>().filter(|task| condition(task)).cloned().collect()
}

fn running_ids(world: &World) -> Vec<String> {
    tasks(world, is_running).iter().map(|task| task.id.clone()).collect()
}

fn count_running(world: &World, name: &str) -> usize {
    tasks(world, |task| is_running(task) && image(task) == Some(name)).len()
}

/// The texts of the tasks that run.
fn notes(world: &World) -> Vec<String> {
    let running = tasks(world, is_running);
    let texts = running.iter().filter_map(|task| Some(task.status.as_ref()?.err.clone()));
    texts.filter(|text| !text.is_empty()).collect()
}

/// One task on a drained node, whose successor stalls. Returns the ID of that task.
fn stalled_drain() -> (World, String) {
    let mut world = world(single);
    world.stalled_image = Some("alpine".into());
    world.availability("swarm1", Availability::Drain);
    world.pass(1);
    assert_eq!(world.running(), BTreeMap::from([("swarm1", 1)]));
    let old = running_ids(&world).remove(0);
    (world, old)
}

#[test]
fn an_update_stops_no_task_before_the_image_is_there() {
    for (number, shape) in all_shapes().enumerate() {
        let mut world = world(shape);
        let before = running_ids(&world);
        world.update("s", |spec| set_image(spec, "slow"));
        world.pass(3600);
        world.change_leader();
        world.pass(3600);
        assert_eq!(running_ids(&world), before, "shape {number}");
        assert_eq!(tasks(&world, |_| true).len(), 4, "shape {number}");
        let [note] = &notes(&world)[..] else { panic!("shape {number}: {:?}", notes(&world)) };
        assert!(note.ends_with(" has the image of the next task"), "{note}");

        world.stalled_image = None;
        world.pass(60);
        assert_eq!(count_running(&world, "slow"), 3, "shape {number}");
        assert_eq!(world.running().len(), 3, "shape {number}");
        assert_eq!(world.update_status("s").0, UpdateState::Completed);
        assert_eq!(tasks(&world, |task| task.moved.is_some()), []);
    }
}

#[test]
fn the_other_nodes_fetch_the_image_when_the_update_begins() {
    let mut world = start(World::sharing_images(3), |spec| {
        spec.mode = Some(Mode::Replicated(ReplicatedService { replicas: 9 }));
    });
    world.update("s", |spec| set_image(spec, "slow"));
    world.pass(1);
    let asked = tasks(&world, |task| task.next_image.is_some());
    let mut nodes: Vec<_> = asked.iter().map(|task| task.node_id.as_str()).collect();
    nodes.sort_unstable();
    assert_eq!(nodes, ["swarm2", "swarm3"]);

    world.update("s", |spec| set_image(spec, "alpine"));
    world.pass(1);
    assert_eq!(tasks(&world, |task| task.next_image.is_some()), []);
}

#[test]
fn an_update_that_keeps_a_pinned_image_waits_for_no_agent() {
    for (number, shape) in SHAPES.into_iter().enumerate() {
        let mut world = start(World::sharing_images(3), |spec| {
            shape(spec);
            set_image(spec, "alpine@sha256:1");
        });
        world.update("s", |spec| spec.task.get_or_insert_default().force_update += 1);
        world.plan();
        assert_eq!(running_ids(&world).len(), 2, "shape {number}");
        assert_eq!(tasks(&world, |task| task.next_image.is_some()), []);
    }
}

#[test]
fn successors_get_the_nodes_that_they_would_get_after_the_stop() {
    for (shape, replicas, parallelism) in [
        (plain as Shape, 1, 1),
        (plain, 3, 1),
        (plain, 8, 2),
        (plain, 8, 0),
        (one_a_node, 2, 1),
        (apart, 2, 1),
    ] {
        let placement = |world: World| {
            let mut world = start(world, |spec| {
                shape(spec);
                spec.mode = Some(Mode::Replicated(ReplicatedService { replicas }));
                spec.update.get_or_insert_default().parallelism = parallelism;
            });
            world.update("s", |spec| set_image(spec, "new"));
            world.pass(60);
            assert_eq!(count_running(&world, "new") as u64, replicas);
            format!("{:?}", world.running())
        };
        assert_eq!(placement(World::sharing_images(4)), placement(World::new(4)));
    }
}

#[test]
fn an_image_that_cannot_be_had_costs_no_task() {
    let outcomes = [
        (FailureAction::Pause, UpdateState::Paused),
        (FailureAction::Rollback, UpdateState::RollbackCompleted),
    ];
    for (number, shape) in all_shapes().enumerate() {
        for (action, outcome) in outcomes {
            let mut world = world(shape);
            let before = running_ids(&world);
            world.update("s", |spec| {
                set_image(spec, "typo");
                spec.update.get_or_insert_default().set_failure_action(action);
            });
            world.pass(600);
            world.change_leader();
            world.pass(600);
            assert_eq!(world.update_status("s").0, outcome, "shape {number}");
            assert_eq!(running_ids(&world), before, "shape {number}");
            let [failed] = &tasks(&world, |task| !is_running(task))[..] else {
                panic!("shape {number} needs exactly one failed task")
            };
            assert_eq!(failed.state(), TaskState::Rejected);
            assert_eq!(failed.desired_state(), TaskState::Shutdown);
            assert_eq!(tasks(&world, |task| task.next_image.is_some()), []);
            assert_eq!(notes(&world), [""; 0]);

            // The image has been pushed, and the update is repeated.
            world.absent_image = None;
            world.update("s", |spec| set_image(spec, "typo"));
            world.pass(60);
            assert_eq!(count_running(&world, "typo"), 3, "shape {number}");
        }
    }
}

#[test]
fn an_update_that_continues_after_failures_replaces_the_tasks_as_in_docker() {
    for (number, shape) in SHAPES.into_iter().enumerate() {
        let mut world = world(shape);
        world.update("s", |spec| {
            set_image(spec, "typo");
            spec.update.get_or_insert_default().set_failure_action(FailureAction::Continue);
        });
        world.pass(60);
        let message = "update completed; new tasks that failed: 3 (of 3 slots)".to_owned();
        assert_eq!(world.update_status("s"), (UpdateState::Completed, message), "shape {number}");
        assert_eq!(running_ids(&world), [""; 0]);
        world.absent_image = None;
        world.pass(60);
        assert_eq!(count_running(&world, "typo"), 3, "shape {number}");
    }
}

#[test]
fn a_second_update_takes_over_the_old_task() {
    for (number, shape) in SHAPES.into_iter().enumerate() {
        let mut world = world(shape);
        let before = running_ids(&world);
        world.update("s", |spec| set_image(spec, "slow"));
        world.pass(10);
        // This one changes no task, so the successor stays, and its failure still counts.
        world.update("s", |spec| spec.update.get_or_insert_default().max_failure_ratio = 0.1);
        world.pass(10);
        assert_eq!(tasks(&world, |_| true).len(), 4, "shape {number}");
        world.absent_image = world.stalled_image.take();
        world.pass(10);
        assert_eq!(world.update_status("s").0, UpdateState::Paused, "shape {number}");

        world.stalled_image = Some("slower".into());
        world.update("s", |spec| set_image(spec, "slower"));
        world.pass(10);
        world.update("s", |spec| set_image(spec, "new"));
        world.plan();
        assert_eq!(running_ids(&world), before, "shape {number}");
        world.pass(60);
        assert_eq!(count_running(&world, "new"), 3, "shape {number}");
    }
}

#[test]
fn a_successor_takes_over_if_the_old_task_ends() {
    let mut world = world(single);
    let old = running_ids(&world).remove(0);
    world.update("s", |spec| set_image(spec, "slow"));
    world.pass(10);
    world.report(&old, TaskState::Failed);
    world.pass(10);
    world.stalled_image = None;
    world.pass(0);
    assert_eq!((count_running(&world, "slow"), tasks(&world, |_| true).len()), (1, 2));
}

#[test]
fn a_task_that_no_longer_fits_its_node_does_not_wait() {
    let mut world = start(World::sharing_images(2), |spec| {
        single(spec);
        // With a stop delay, the enforcer leaves the task running.
        spec.annotations
            .get_or_insert_default()
            .labels
            .insert("swarm.stop-delay".into(), "5s".into());
        let placement = spec.task.get_or_insert_default().placement.get_or_insert_default();
        placement.constraints = vec!["node.hostname!=renamed".to_owned()];
    });
    world.update("s", |spec| set_image(spec, "slow"));
    world.pass(10);
    assert_eq!(world.running(), BTreeMap::from([("swarm1", 1)]));
    world.change::<Node>("swarm1", |node| {
        node.description.get_or_insert_default().hostname = "renamed".into()
    });
    world.plan();
    assert_eq!(running_ids(&world), [""; 0]);
}

#[test]
fn a_drain_stops_the_task_when_the_image_is_there_and_then_starts_the_new_one() {
    let (mut world, old) = stalled_drain();
    let note = "runs until swarm2 has the image of the next task, or until 13:49:40 UTC";
    assert_eq!(notes(&world), [note]);
    // A change of the service is no reason for an update.
    world.update("s", |_| {});
    world.pass(1);
    assert_eq!(world.update_status("s").0, UpdateState::Unknown);

    // The node has the image, though the task is not READY, as if it waited for a cluster volume.
    let new = tasks(&world, |task| task.id != old).remove(0).id.clone();
    world.change::<Task>(&new, |task| {
        task.status.get_or_insert_default().image = Some(Box::default())
    });
    world.plan();
    let desired = |world: &World, id| world.tables.get::<Task>(id).map(|it| it.desired_state());
    assert_eq!(desired(&world, &old), Some(TaskState::Shutdown));
    assert_eq!(desired(&world, &new), Some(TaskState::Ready));
    world.stalled_image = None;
    world.pass(0);
    assert_eq!(running_ids(&world), [new]);
}

#[test]
fn a_stalled_fetch_holds_a_drain_for_two_minutes_whoever_leads() {
    let (mut world, old) = stalled_drain();
    world.pass(60);
    world.change_leader();
    world.pass(58);
    assert_eq!(running_ids(&world), [old]);
    world.pass(1);
    assert_eq!(running_ids(&world), [""; 0]);
    world.stalled_image = None;
    world.pass(0);
    assert_eq!(world.running(), BTreeMap::from([("swarm2", 1)]));
}

#[test]
fn a_drain_waits_for_nothing_else() {
    let failure = |world: &mut World| world.absent_image = world.stalled_image.take();
    let lost_node = |world: &mut World| world.down("swarm1");
    let no_node = |world: &mut World| {
        world.availability("swarm2", Availability::Drain);
        world.availability("swarm3", Availability::Pause);
    };
    let volume_on_stock_engine = |world: &mut World| {
        let new = tasks(world, |task| task.node_id == "swarm2").remove(0);
        world.change::<Task>(&new.id, |task| task.volumes.push(VolumeAttachment::default()));
        world.change::<Node>("swarm2", |node| {
            let description = node.description.get_or_insert_default();
            description.level = 0;
            description.task_policy = None;
        });
    };
    let events: [fn(&mut World); 4] = [failure, lost_node, no_node, volume_on_stock_engine];
    for (number, event) in events.into_iter().enumerate() {
        let (mut world, old) = stalled_drain();
        event(&mut world);
        world.pass(0);
        let [successor] = &tasks(&world, is_runnable)[..] else { panic!("event {number}") };
        assert_ne!(successor.id, old, "event {number}");
    }
}

#[test]
fn tasks_without_a_successor_stop_at_once() {
    let never_restarted = |spec: &mut ServiceSpec| {
        let restart = spec.task.get_or_insert_default().restart.get_or_insert_default();
        restart.set_condition(RestartCondition::None);
    };
    for shape in [global as Shape, with_port, never_restarted] {
        let mut world = world(shape);
        world.availability("swarm1", Availability::Drain);
        world.plan();
        assert_eq!(world.running().get("swarm1"), None);
    }
}

#[test]
fn a_drain_that_is_cancelled_keeps_the_task() {
    let (mut world, old) = stalled_drain();
    world.availability("swarm1", Availability::Active);
    world.pass(600);
    assert_eq!(running_ids(&world), [old]);
    assert_eq!((tasks(&world, is_runnable).len(), notes(&world).len()), (1, 0));
}

#[test]
fn a_successor_that_loses_its_node_is_replaced_while_the_old_task_runs() {
    let (mut world, old) = stalled_drain();
    world.availability("swarm2", Availability::Drain);
    world.pass(10);
    assert_eq!(running_ids(&world), [old]);
    world.stalled_image = None;
    world.pass(0);
    assert_eq!(world.running(), BTreeMap::from([("swarm3", 1)]));
}

fn set_disk(world: &mut World, node: &str, level: Level) {
    let disk = DiskReport { level: level.into(), ..DiskReport::default() };
    world
        .change::<Node>(node, |node| node.description.get_or_insert_default().set_disk(Some(disk)));
}

#[test]
fn no_task_is_stopped_for_a_successor_on_a_full_node() {
    for (number, shape) in all_shapes().enumerate().skip(1) {
        for level in [Level::Full, Level::Exhausted] {
            let mut world = world(shape);
            set_disk(&mut world, "swarm1", level);
            world.update("s", |spec| set_image(spec, "next"));
            world.pass(600);
            let counts = (count_running(&world, "alpine"), count_running(&world, "next"));
            assert_eq!(counts, (1, 2), "shape {number}, {level:?}");
            let waiting = tasks(&world, |task| {
                is_runnable(task) && task.error().contains("disk is full on 1 node")
            });
            assert_eq!(waiting.len(), 1, "shape {number}, {level:?}");
            set_disk(&mut world, "swarm1", Level::Roomy);
            world.pass(60);
            assert_eq!(count_running(&world, "next"), 3, "shape {number}");
            assert_eq!(world.update_status("s").0, UpdateState::Completed);
        }
    }
}

#[test]
fn a_nearly_full_node_is_the_last_resort() {
    for (shape, expected) in [(plain as Shape, None), (one_a_node, Some(&1)), (global, Some(&1))] {
        let mut world = world(shape);
        set_disk(&mut world, "swarm1", Level::NearlyFull);
        world.update("s", |spec| set_image(spec, "next"));
        world.pass(60);
        assert_eq!(count_running(&world, "next"), 3);
        assert_eq!(world.running().get("swarm1"), expected);
    }
}

#[test]
fn a_successor_leaves_a_node_that_fills_up_during_the_fetch() {
    let mut world = world(single);
    world.update("s", |spec| set_image(spec, "slow"));
    world.pass(5);
    let node = tasks(&world, |task| image(task) == Some("slow"))[0].node_id.clone();
    set_disk(&mut world, &node, Level::Exhausted);
    world.pass(5);
    assert_eq!(count_running(&world, "alpine"), 1);
    world.stalled_image = None;
    world.pass(60);
    assert_eq!(count_running(&world, "slow"), 1);
    assert_eq!(world.running().get(node.as_str()), None);
}
