//! Services whose build a stock leader has dropped.

use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{LocalImage, Service, ServiceSpec, Task};

use super::world::{World, build, is_running, set_image};

const BUILD: &str = "sha256:1";

fn set_build(spec: &mut ServiceSpec, id: Option<&str>) {
    if let Some(Runtime::Container(container)) = spec.task.get_or_insert_default().runtime.as_mut()
    {
        container.local_image = id.map(|id| LocalImage { id: id.into(), ..LocalImage::default() });
    }
}

/// The ID and the build of the task that runs.
fn running(world: &World) -> (String, String) {
    let task = world.tables.iter::<Task>().find(|task| is_running(task)).expect("one runs");
    (task.id.clone(), build(task).to_owned())
}

#[test]
fn a_service_gets_its_build_back_if_a_stock_leader_has_changed_nothing_else() {
    for (is_stock, image, expect) in
        [(true, "alpine", BUILD), (true, "other", "other"), (false, "alpine", "alpine")]
    {
        let mut world = World::sharing_images(1);
        world.replicated("web", 1);
        world.update("web", |spec| set_build(spec, Some(BUILD)));
        world.pass(60);
        let (before, _) = running(&world);
        world.update("web", |spec| {
            set_build(spec, None);
            set_image(spec, image);
        });
        if is_stock {
            world.change::<Service>("web", |service| service.spec_replaced_at = None);
        }
        world.new_leader();
        world.pass(60);
        let (after, found) = running(&world);
        assert_eq!((found.as_str(), after == before), (expect, expect == BUILD), "{image}");
    }
}
