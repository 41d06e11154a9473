//! Which tasks stay when a service is scaled down.

use swarm_proto::v1::placement_preference::Preference;
use swarm_proto::v1::{Node, PlacementPreference, Service, SpreadOver, Task, TaskState};

use super::world::{World, is_running};

fn prefer(world: &mut World, descriptor: &str) {
    let spread = SpreadOver { spread_descriptor: descriptor.to_owned() };
    let preference = PlacementPreference { preference: Some(Preference::Spread(spread)) };
    world.change::<Service>("s", |service| {
        let task = service.spec.get_or_insert_default().task.get_or_insert_default();
        task.placement.get_or_insert_default().preferences.push(preference);
    });
}

fn on(world: &World, node: &str) -> usize {
    let tasks = world.tables.tasks_by_node(node);
    tasks.filter(|task| task.service_id == "s" && is_running(task)).count()
}

#[test]
fn the_rest_is_spread_over_the_zones() {
    let mut world = World::new(4);
    for (node, zone) in [("swarm1", "a"), ("swarm2", "a"), ("swarm3", "a"), ("swarm4", "b")] {
        world.change::<Node>(node, |node| {
            let annotations = node.spec.get_or_insert_default().annotations.get_or_insert_default();
            annotations.labels.insert("zone".to_owned(), zone.to_owned());
        });
    }
    world.replicated("s", 12);
    prefer(&mut world, "node.labels.zone");
    world.pass(60);
    for replicas in [6, 4, 2] {
        world.scale("s", replicas);
        assert_eq!(on(&world, "swarm4") as u64, replicas / 2);
        assert!(["swarm1", "swarm2", "swarm3"].iter().all(|node| on(&world, node) <= 1));
    }
}

#[test]
fn the_rest_stays_away_from_a_service_that_it_avoids() {
    let mut world = World::new(2);
    world.replicated("s", 2);
    prefer(&mut world, "service.name!=other");
    world.pass(60);
    world.replicated("other", 1);
    world.pass(60);
    let shared = world.tables.tasks_by_service("other").next().expect("a task").node_id.clone();
    world.scale("s", 1);
    assert_eq!(on(&world, &shared), 0);
}

#[test]
fn sick_tasks_go_even_if_the_rest_is_uneven() {
    type Sickness = fn(&mut World, &str);
    let sicknesses: [(&str, Sickness); 2] = [
        ("unready", |world, id| {
            world.change::<Task>(id, |task| task.status.get_or_insert_default().is_unready = true);
        }),
        ("just restarted", |world, id| world.report(id, TaskState::Failed)),
    ];
    for (name, make_sick) in sicknesses {
        let mut world = World::new(2);
        world.replicated("s", 4);
        world.pass(60);
        let sick: Vec<_> = world.tables.tasks_by_node("swarm1").map(|it| it.id.clone()).collect();
        sick.iter().for_each(|id| make_sick(&mut world, id));
        world.pass(10);
        world.scale("s", 2);
        assert_eq!(on(&world, "swarm2"), 2, "{name}");
    }
}
