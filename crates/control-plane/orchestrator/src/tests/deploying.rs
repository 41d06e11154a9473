//! Services whose stack is being deployed: a config has changed, and the service's own update is still to come.

use std::collections::BTreeSet;

use swarm_proto::timestamp::from_system_time;
use swarm_proto::v1::update_status::UpdateState;
use swarm_proto::v1::{Service, Task};

use super::world::{World, image, is_running, set_image};
use crate::revise;

/// A service whose last update is still monitored, and whose config has just changed. An image stands for the config.
fn deploying() -> World {
    let mut world = World::new(2);
    world.replicated("s", 2);
    world.settle();
    world.update("s", |spec| set_image(spec, "old"));
    world.pass(5);
    world.update("s", |spec| set_image(spec, "half"));
    let now = from_system_time(world.now);
    world.change::<Service>("s", |service| service.deploy_began_at = Some(now));
    world
}

fn images(world: &World) -> Vec<&str> {
    let running = world.tables.iter::<Task>().filter(|task| is_running(task));
    running.filter_map(|task| image(task)).collect::<BTreeSet<_>>().into_iter().collect()
}

#[test]
fn tasks_are_replaced_once_when_the_update_arrives() {
    for wanted in ["half", "new"] {
        let mut world = deploying();
        world.pass(9);
        assert_eq!(images(&world), ["old"]);
        let tables = world.tables.clone();
        let now = world.now;
        world.change::<Service>("s", |service| {
            let mut spec = service.spec.clone().expect("a spec");
            set_image(&mut spec, wanted);
            revise::update(&tables, service, spec, now);
        });
        world.pass(5);
        assert_eq!(images(&world), [wanted]);
        world.change::<Service>("s", |service| revise::roll_back(service, now));
        world.pass(30);
        assert_eq!(images(&world), ["old"]);
    }
}

#[test]
fn tasks_are_replaced_even_if_no_update_arrives() {
    for has_new_leader in [false, true] {
        let mut world = deploying();
        world.pass(5);
        if has_new_leader {
            world.change_leader();
        }
        world.pass(4);
        assert_eq!(images(&world), ["old"]);
        world.pass(30);
        assert_eq!(
            (images(&world), world.update_status("s").0),
            (vec!["half"], UpdateState::Completed)
        );
    }
}
