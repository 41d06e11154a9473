//! The address that a service holds for its tasks.

use swarm_task_rules::endpoints::fixed_address::OPTION;

use super::*;

fn with_address(world: &mut World, id: &str, address: &str) {
    let mut task = on(&["net"]);
    task.networks[0].driver_attachment_opts.insert(OPTION.to_owned(), address.to_owned());
    let spec =
        ServiceSpec { annotations: named(id), task: Some(task.into()), ..Default::default() };
    world.put(Service { id: id.into(), spec: Some(spec), ..Default::default() });
}

#[test]
fn a_task_and_its_successor_get_the_address_and_nobody_else_does() {
    let mut world = World::new();
    world.network("net", "subnet=10.1.0.0/24");
    with_address(&mut world, "dns", "10.1.0.2");
    world.settle();
    assert_eq!(world.endpoint("dns"), "10.1.0.3/24");
    for task in ["old", "new"] {
        world.task(task, "dns");
        world.settle();
        assert_eq!(world.outcome(task), "10.1.0.2/24");
    }
    for (address, problem) in [
        ("10.1.0.2", "is already in use"),
        ("10.1.0.3", "is already in use"),
        ("10.1.0.1", "is the gateway"),
        ("10.1.0.255", "is not among"),
    ] {
        with_address(&mut world, "other", address);
        world.task(address, "other");
        world.settle();
        assert!(world.outcome(address).contains(problem), "{}", world.outcome(address));
    }
}
