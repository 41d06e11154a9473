//! Start-first updates without capacity for two tasks: because of a host port, or a limit of replicas per node.

use std::time::Duration;

use swarm_proto::v1::generic_resource::Resource;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::port_config::PublishMode;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::update_config::{FailureAction, UpdateOrder};
use swarm_proto::v1::update_status::UpdateState;
use swarm_proto::v1::{
    DiscreteGenericResource, EndpointSpec, GenericResource, GlobalService, Node, PortConfig,
    ReplicatedService, Resources, Service, ServiceSpec, Task, TaskState, UpdateConfig,
};

use super::world::{World, image, is_running, set_image};

fn with_port(spec: &mut ServiceSpec) {
    let port = PortConfig {
        target_port: 80,
        published_port: 8080,
        publish_mode: PublishMode::Host as i32,
        ..Default::default()
    };
    spec.endpoint = Some(EndpointSpec { ports: vec![port], ..Default::default() });
}

fn one_a_node(spec: &mut ServiceSpec) {
    spec.task.get_or_insert_default().placement.get_or_insert_default().max_replicas = 1;
}

fn apart_from_itself(spec: &mut ServiceSpec) {
    let placement = spec.task.get_or_insert_default().placement.get_or_insert_default();
    placement.constraints = vec!["service.name!=s".to_owned()];
}

fn world(nodes: usize, mode: Mode, limit: fn(&mut ServiceSpec), parallelism: u64) -> World {
    let mut world = World::new(nodes);
    world.service("s", mode);
    world.change::<Service>("s", |service| {
        let spec = service.spec.get_or_insert_default();
        let order = UpdateOrder::StartFirst as i32;
        spec.update = Some(UpdateConfig { parallelism, order, ..Default::default() });
        limit(spec);
    });
    world.pass(60);
    world
}

#[test]
fn the_old_task_stops_first_if_it_holds_what_the_new_one_needs() {
    let port = "host-mode port already in use";
    let limit = "max replicas per node limit exceed";
    let own = "kept apart from its own service";
    for (mode, constrain, reason, parallelism) in [
        (
            Mode::Replicated(ReplicatedService { replicas: 3 }),
            with_port as fn(&mut ServiceSpec),
            port,
            1,
        ),
        (Mode::Replicated(ReplicatedService { replicas: 3 }), with_port, port, 0),
        (Mode::Global(GlobalService {}), with_port, port, 2),
        (Mode::Replicated(ReplicatedService { replicas: 3 }), one_a_node, limit, 1),
        (Mode::Replicated(ReplicatedService { replicas: 3 }), apart_from_itself, own, 1),
        (Mode::Global(GlobalService {}), apart_from_itself, own, 2),
    ] {
        let mut world = world(3, mode, constrain, parallelism);
        world.update("s", |spec| set_image(spec, "new"));
        world.pass(30);
        let new = world.tables.iter::<Task>();
        let new = new.filter(|task| is_running(task) && image(task) == Some("new")).count();
        assert_eq!(new, 3, "{mode:?} {reason}");
        let message = "update completed; stop-first instead of start-first for 3 of 3 slots: ";
        assert_eq!(
            world.update_status("s"),
            (UpdateState::Completed, format!("{message}{reason}"))
        );
    }
}

#[test]
fn the_old_task_also_makes_room_for_the_replacement_of_a_failed_new_one() {
    for (seconds, changes_leader) in [(0, false), (60, false), (60, true)] {
        let mode = Mode::Replicated(ReplicatedService { replicas: 1 });
        let mut world = world(2, mode, apart_from_itself, 1);
        world.update("s", |spec| {
            set_image(spec, "new");
            spec.update.get_or_insert_default().failure_action = FailureAction::Continue as i32;
        });
        world.plan();
        let new = |world: &World| {
            let mut tasks = world.tables.iter::<Task>();
            let is_wanted = |task: &Task| task.desired_state() <= TaskState::Running;
            tasks
                .find(|task| image(task) == Some("new") && is_wanted(task))
                .cloned()
                .expect("a task")
        };
        let first = new(&world);
        world.report(&first.id, TaskState::Failed);
        // The update goes on, and perhaps completes, while the replacement is still on the free node.
        world.plan();
        world.skip(Duration::from_secs(seconds));
        world.availability(&first.node_id, Availability::Drain);
        if changes_leader {
            world.change_leader();
        }
        world.pass(120);
        let running = world.tables.iter::<Task>().filter(|task| is_running(task));
        assert_eq!(running.map(|task| image(task)).collect::<Vec<_>>(), [Some("new")], "{seconds}");
    }
}

#[test]
fn a_device_passes_to_the_new_task() {
    let gpu = |value| {
        let gpu = DiscreteGenericResource { kind: "gpu".into(), value };
        let resource = Some(Resource::DiscreteResourceSpec(gpu));
        Resources { generic: vec![GenericResource { resource }], ..Default::default() }
    };
    let mut world = World::new(1);
    world.change::<Node>("swarm1", |node| {
        node.description.get_or_insert_default().resources = Some(gpu(1));
    });
    world.service("s", Mode::Replicated(ReplicatedService { replicas: 1 }));
    world.change::<Service>("s", |service| {
        let spec = service.spec.get_or_insert_default();
        let order = UpdateOrder::StartFirst as i32;
        spec.update = Some(UpdateConfig { parallelism: 1, order, ..Default::default() });
        let resources = spec.task.get_or_insert_default().resources.get_or_insert_default();
        resources.reservations = Some(gpu(1));
    });
    world.pass(60);
    world.update("s", |spec| set_image(spec, "new"));
    world.pass(30);
    let message = "update completed; stop-first instead of start-first for 1 of 1 slots: insufficient resources";
    assert_eq!(world.update_status("s"), (UpdateState::Completed, message.to_owned()));
}

#[test]
fn one_free_node_is_enough_for_start_first() {
    // The fourth node takes the first new task, the node of its predecessor takes the next one, and so on.
    for parallelism in [1, 2] {
        let mode = Mode::Replicated(ReplicatedService { replicas: 3 });
        let mut world = world(4, mode, with_port, parallelism);
        world.update("s", |spec| set_image(spec, "new"));
        for _ in 0..100 {
            world.plan();
            let up = world.tables.iter::<Task>().filter(|task| is_running(task)).count();
            assert!(up >= 3, "{up} tasks are up");
            if !world.agents() {
                break;
            }
        }
        world.pass(10);
        assert_eq!(
            world.update_status("s"),
            (UpdateState::Completed, "update completed".to_owned())
        );
    }
}

#[test]
fn no_task_stops_if_that_would_not_make_room() {
    // The nodes that hold the port are drained or unsuitable: stopping the old tasks would not help.
    let mode = Mode::Replicated(ReplicatedService { replicas: 1 });
    let mut world = world(2, mode, with_port, 1);
    let node = world.tables.iter::<Task>().find(|task| is_running(task));
    let node = node.map(|task| task.node_id.clone()).expect("one runs");
    let other = if node == "swarm1" { "swarm2" } else { "swarm1" };
    world.availability(other, Availability::Drain);
    world.update("s", |spec| {
        set_image(spec, "new");
        let placement = spec.task.get_or_insert_default().placement.get_or_insert_default();
        placement.constraints = vec![format!("node.id!={node}")];
    });
    world.pass(60);
    let old = world
        .tables
        .iter::<Task>()
        .filter(|task| is_running(task) && image(task) == Some("alpine"));
    assert_eq!(old.count(), 1);
    assert_eq!(world.update_status("s"), (UpdateState::Updating, "update in progress".to_owned()));
    let new = world.tables.iter::<Task>().find(|task| image(task) == Some("new"));
    let status = new.and_then(|task| task.status.clone()).unwrap_or_default();
    assert_eq!(status.state(), TaskState::Pending);
    assert!(status.err.starts_with("no suitable node ("), "{}", status.err);
}

#[test]
fn an_update_moves_only_tasks_that_violate_affinity() {
    let mut world = World::new(3);
    world.service("web", Mode::Replicated(ReplicatedService { replicas: 1 }));
    world.service("s", Mode::Replicated(ReplicatedService { replicas: 3 }));
    world.pass(60);
    let home = world.tables.tasks_by_service("web").next().map(|task| task.node_id.clone());
    let running = |world: &World| -> Vec<(String, String)> {
        let tasks = world.tables.tasks_by_service("s").filter(|task| is_running(task));
        tasks.map(|task| (task.id.clone(), task.node_id.clone())).collect()
    };
    let before = running(&world);
    world.update("s", |spec| {
        let placement = spec.task.get_or_insert_default().placement.get_or_insert_default();
        placement.constraints = vec!["service.name!=web".to_owned()];
    });
    world.pass(60);
    let after = running(&world);
    assert_eq!(after.len(), 3);
    assert!(after.iter().all(|(_, node)| Some(node) != home.as_ref()), "{after:?}");
    let kept = after.iter().filter(|task| before.contains(task)).count();
    assert_eq!(kept, 2, "{before:?} {after:?}");
}

#[test]
fn other_changes_keep_running_tasks_even_if_their_neighbours_moved() {
    type Change = fn(&mut ServiceSpec);
    let scale: Change =
        |spec| spec.mode = Some(Mode::Replicated(ReplicatedService { replicas: 5 }));
    let label: Change = |spec| {
        let labels = &mut spec.annotations.get_or_insert_default().labels;
        labels.insert("tier".to_owned(), "front".to_owned());
    };
    let elsewhere: Change = |spec| {
        let placement = spec.task.get_or_insert_default().placement.get_or_insert_default();
        placement.constraints.insert(0, "node.id!=swarm9".to_owned());
    };
    for (case, change) in [("scaled", scale), ("labelled", label), ("another node", elsewhere)] {
        for (constraint, goes) in [("service.name==db", true), ("service.name!=db", false)] {
            let mut world = World::new(2);
            if goes {
                world.service("db", Mode::Replicated(ReplicatedService { replicas: 1 }));
                world.pass(10);
            }
            world.service("s", Mode::Replicated(ReplicatedService { replicas: 4 }));
            world.change::<Service>("s", |service| {
                let task = service.spec.get_or_insert_default().task.get_or_insert_default();
                task.placement.get_or_insert_default().constraints = vec![constraint.to_owned()];
            });
            world.pass(60);
            let running = |world: &World| -> Vec<String> {
                let tasks = world.tables.tasks_by_service("s").filter(|task| is_running(task));
                tasks.map(|task| task.id.clone()).collect()
            };
            let before = running(&world);
            assert_eq!(before.len(), 4);
            if goes {
                world.delete::<Service>("db");
            } else {
                world.service("db", Mode::Global(GlobalService {}));
                // Put a `db` task beside them, although the constraint forbids it.
                let node = world.tables.tasks_by_service("s").next().map(|it| it.node_id.clone());
                world.create(Task {
                    id: "intruder".into(),
                    service_id: "db".into(),
                    node_id: node.unwrap_or_default(),
                    desired_state: TaskState::Running.into(),
                    ..Default::default()
                });
                world.report("intruder", TaskState::Running);
            }
            world.update("s", change);
            world.pass(60);
            let after = running(&world);
            assert!(before.iter().all(|id| after.contains(id)), "{case} {constraint}: {after:?}");
        }
    }
}
