//! `swarm.stop-delay`: tasks get it when they are told to stop, and their replacements wait long enough.

use std::sync::Arc;
use std::time::Duration;

use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::update_config::UpdateOrder;
use swarm_proto::v1::{
    Node, Placement, ReplicatedService, Service, ServiceSpec, Task, TaskState, UpdateConfig,
};
use swarm_task_rules::labels::stop_delay::STOP_DELAY;

use super::world::{World, is_running, set_image};
use crate::stop_delay;

const DELAY: Duration = Duration::from_secs(300);

/// Returns a swarm whose service `s` has one task, and that task. The service got its delay after the task started.
fn world() -> (World, Arc<Task>) {
    let mut world = World::new(2);
    for id in ["swarm1", "swarm2"] {
        world.change::<Node>(id, |node| {
            node.description.get_or_insert_default().state_level();
        });
    }
    world.replicated("s", 1);
    world.update("s", |spec| {
        let constraints = vec!["node.hostname!=renamed".to_owned()];
        spec.task.get_or_insert_default().placement =
            Some(Placement { constraints, ..Placement::default() });
    });
    world.pass(60);
    world.update("s", |spec| label(spec, "5m"));
    world.pass(60);
    assert_eq!(world.tables.len::<Task>(), 1, "the label replaces no task");
    let task = world.tables.iter::<Task>().next().expect("a task").clone();
    (world, task)
}

fn label(spec: &mut ServiceSpec, value: &str) {
    spec.annotations.get_or_insert_default().labels.insert(STOP_DELAY.into(), value.into());
}

/// Lets everything happen that can happen while `old` keeps running.
fn settle_beside(world: &mut World, old: &Task) {
    world.plan();
    while world.agents_with(|task| task.id != old.id) {
        world.plan();
    }
}

fn stop(world: &mut World, task: &Task, way: &str) {
    match way {
        "update" => world.update("s", |spec| set_image(spec, "new")),
        "two updates" => {
            world.update("s", |spec| set_image(spec, "new"));
            settle_beside(world, task);
            world.update("s", |spec| set_image(spec, "newer"));
        }
        "start-first" => world.update("s", |spec| {
            let order = UpdateOrder::StartFirst as i32;
            spec.update = Some(UpdateConfig { order, ..UpdateConfig::default() });
            set_image(spec, "new");
        }),
        "scale" => world.update("s", |spec| {
            spec.mode = Some(Mode::Replicated(ReplicatedService { replicas: 0 }));
        }),
        "drain" => world.availability(&task.node_id, Availability::Drain),
        "move" => {
            world.update("s", |spec| {
                let labels = &mut spec.annotations.get_or_insert_default().labels;
                labels.insert("swarm.drain".into(), "start-first".into());
            });
            world.availability(&task.node_id, Availability::Drain);
            for _ in 0..10 {
                settle_beside(world, task);
                world.skip(Duration::from_secs(1));
            }
        }
        "constraint" => world.change::<Node>(&task.node_id, |node| {
            node.description.get_or_insert_default().hostname = "renamed".into();
        }),
        "remove" => world.delete::<Service>("s"),
        other => panic!("unknown way to stop a task: {other}"),
    }
    settle_beside(world, task);
}

#[test]
fn a_task_gets_the_delay_of_its_service_however_it_is_stopped() {
    for way in ["update", "start-first", "scale", "drain", "move", "constraint", "remove"] {
        let (mut world, task) = world();
        stop(&mut world, &task, way);
        let task = world.tables.get::<Task>(&task.id).expect("it stays while it runs");
        assert!(task.desired_state() >= TaskState::Shutdown, "{way}");
        assert_eq!(task.state(), TaskState::Running, "{way}");
        assert_eq!(stop_delay::of_task(task), DELAY, "{way}");
    }
}

#[test]
fn an_update_that_ends_the_delay_stops_tasks_without_it() {
    let (mut world, _) = world();
    world.update("s", |spec| set_image(spec, "new"));
    world.pass(60);
    let task = world.tables.iter::<Task>().find(|task| is_running(task)).expect("runs").clone();
    assert_eq!(stop_delay::of_task(&task), DELAY);
    world.update("s", |spec| spec.annotations.get_or_insert_default().labels.clear());
    stop(&mut world, &task, "scale");
    let task = world.tables.get::<Task>(&task.id).expect("it stays while it runs");
    assert_eq!(stop_delay::of_task(task), Duration::ZERO);
}

#[test]
fn a_replacement_waits_until_the_old_task_has_stopped() {
    for way in ["update", "two updates", "drain", "constraint"] {
        for has_new_leader in [false, true] {
            let (mut world, task) = world();
            stop(&mut world, &task, way);
            if has_new_leader {
                world.new_leader();
            }
            world.skip(Duration::from_secs(3600));
            settle_beside(&mut world, &task);
            assert!(world.running().is_empty(), "{way}, new leader: {has_new_leader}");
            world.settle();
            let count: usize = world.running().values().sum();
            assert_eq!(count, 1, "{way}, new leader: {has_new_leader}");
        }
    }
}
