//! Which release the sites of a stack speak for, after changes by hand and deployments of single services.

use swarm_proto::releases::release::State;
use swarm_proto::releases::{Content, Release, ServiceContent};
use swarm_proto::v1::Service;
use swarm_store::releases;

use super::world::{World, set_image};
use crate::release::{history, name_of};

/// A stack whose first release has deployed `web` and `api`.
fn deployed() -> (World, Content) {
    let mut world = World::new(2);
    world.replicated("web", 2);
    world.replicated("api", 2);
    world.settle();
    let content = present_content(&world);
    let release = Release {
        stack: content.stack.clone(),
        number: content.number,
        state: State::Deployed.into(),
        ..Release::default()
    };
    let mut writes = releases::put(&world.tables, &release);
    writes.extend(releases::put_content(&world.tables, &content));
    for write in writes {
        world.write(write);
    }
    (world, content)
}

fn present_content(world: &World) -> Content {
    let services = world.tables.iter::<Service>();
    let services =
        services.map(|it| ServiceContent { spec: it.spec.clone(), ..ServiceContent::default() });
    Content { stack: "shop".into(), number: 1, services: services.collect(), ..Content::default() }
}

/// The number of the release that `swarm deploy NAME` repeats, if the file gives that service this image.
fn repeated_by_deploying(world: &World, name: &str, image: &str) -> Option<u64> {
    let mut content = present_content(world);
    for service in &mut content.services {
        let spec = service.spec.as_mut().expect("a specification");
        service.is_left_alone = name_of(spec) != name;
        if !service.is_left_alone {
            set_image(spec, image);
        }
    }
    history::repeated_by(&world.tables, &content).map(|release| release.number)
}

#[test]
fn a_release_stays_in_effect_at_any_scale_except_zero() {
    let (mut world, content) = deployed();
    for (replicas, is_in_effect) in [(5, true), (0, false), (1, true)] {
        world.scale("api", replicas);
        assert_eq!(history::is_in_effect(&world.tables, &content), is_in_effect, "{replicas}");
    }
}

#[test]
fn a_release_is_not_in_effect_after_a_change_by_hand() {
    let (mut world, content) = deployed();
    world.update("api", |spec| set_image(spec, "patched"));
    assert!(!history::is_in_effect(&world.tables, &content));
}

#[test]
fn a_deployment_of_one_service_is_a_repetition_unless_it_changes_that_service() {
    let (mut world, _) = deployed();
    world.scale("api", 5);
    assert_eq!(repeated_by_deploying(&world, "web", "alpine"), Some(1));
    assert_eq!(repeated_by_deploying(&world, "web", "new"), None);
}
