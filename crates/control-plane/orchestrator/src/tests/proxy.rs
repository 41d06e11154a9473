//! The HTTP proxy's service follows what its nodes can do, and which version they run.

use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::update_config::UpdateOrder;
use swarm_proto::v1::{GlobalService, Node, Task, UpdateConfig};
use swarm_task_rules::proxy::{IMAGE, SERVICE};

use super::world::{World, is_running, set_image};

fn upgrade(world: &mut World, node: &str, version: &str) {
    world.change::<Node>(node, |node| {
        let description = node.description.get_or_insert_default();
        description.engine.get_or_insert_default().engine_version = version.to_owned();
        description.state_level();
    });
}

fn running_on(world: &World, node: &str) -> Vec<String> {
    let tasks = world.tables.tasks_by_node(node).filter(|task| is_running(task));
    tasks.map(|task| task.id.clone()).collect()
}

#[test]
fn an_upgrade_replaces_only_the_proxy_of_that_node_and_leaves_no_gap() {
    let mut world = World::new(3);
    upgrade(&mut world, "swarm1", "1");
    upgrade(&mut world, "swarm2", "1");
    world.service(SERVICE, Mode::Global(GlobalService::default()));
    world.update(SERVICE, |spec| {
        set_image(spec, IMAGE);
        let order = UpdateOrder::StartFirst.into();
        spec.update = Some(UpdateConfig { parallelism: 1, order, ..UpdateConfig::default() });
    });
    world.pass(600);
    assert_eq!(world.tables.len::<Task>(), 2, "the Docker Engine gets no task");

    for version in ["2", "3"] {
        let old = running_on(&world, "swarm1");
        let other = running_on(&world, "swarm2");
        upgrade(&mut world, "swarm1", version);
        world.plan();
        while world.agents() {
            world.plan();
            assert!(!running_on(&world, "swarm1").is_empty());
        }
        world.pass(600);
        let new = running_on(&world, "swarm1");
        assert!(new.len() == 1 && new != old, "{old:?} {new:?}");
        assert_eq!(running_on(&world, "swarm2"), other);
    }

    upgrade(&mut world, "swarm3", "3");
    world.pass(600);
    assert_eq!(running_on(&world, "swarm3").len(), 1);
}
