//! Updates of services on overlay networks, together with the allocator.

use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::update_status::UpdateState;
use swarm_proto::v1::{
    IpamConfig, IpamOptions, Network, NetworkAttachmentConfig, NetworkSpec, Node, PortConfig,
    ReplicatedService, Service, ServiceSpec, Task, UpdateConfig,
};

use super::world::{World, image, is_running, set_image};
use crate::is_dirty;

/// A service "s" on the network "net", which has addresses for four tasks.
fn world(replicas: u64) -> World {
    let mut world = World::new(0);
    let mut node = super::world::node("n");
    node.description.get_or_insert_default().data_path = Some(Box::default());
    world.create(Node { number: 1, ..node });
    for (id, subnet) in [("net", "10.1.0.0/29"), ("other", "10.2.0.0/24"), ("in", "10.3.0.0/24")] {
        let configs = vec![IpamConfig { subnet: subnet.into(), ..Default::default() }];
        let ipam = Some(IpamOptions { driver: None, configs });
        let spec = NetworkSpec { ingress: id == "in", ipam, ..Default::default() };
        let network = Network { id: id.into(), spec: Some(spec), ..Default::default() };
        world.create(swarm_allocator::network::allocate(&world.tables, &network).expect("valid"));
    }
    world.service("s", Mode::Replicated(ReplicatedService { replicas }));
    world.change::<Service>("s", |service| {
        let spec = service.spec.get_or_insert_default();
        spec.update = Some(UpdateConfig { parallelism: 1, ..Default::default() });
        attach(spec, "net");
    });
    world.pass(60);
    world
}

fn attach(spec: &mut ServiceSpec, target: &str) {
    let config = NetworkAttachmentConfig { target: target.into(), ..Default::default() };
    spec.task.get_or_insert_default().networks.push(config);
}

fn running(world: &World) -> Vec<&Task> {
    world.tables.iter::<Task>().map(|task| &**task).filter(|task| is_running(task)).collect()
}

#[test]
fn each_change_of_the_endpoint_replaces_each_task_once() {
    type Change = fn(&mut ServiceSpec);
    let changes: [(Change, usize); 4] = [
        (|spec| spec.endpoint.get_or_insert_default().ports.push(PortConfig::default()), 2),
        (|spec| attach(spec, "other"), 3),
        (|spec| spec.endpoint = None, 2),
        (|spec| spec.task.get_or_insert_default().networks.clear(), 0),
    ];
    let mut world = world(4);
    for (round, (change, networks)) in (2..).zip(changes) {
        world.update("s", change);
        world.pass(120);
        assert_eq!(world.update_status("s").0, UpdateState::Completed);
        // A new version without a change compares the specifications themselves.
        world.update("s", |_| {});
        world.pass(120);
        let service = world.tables.get::<Service>("s").expect("exists");
        let is_right =
            |task: &&Task| !is_dirty(service, task, None) && task.networks.len() == networks;
        assert_eq!(running(&world).into_iter().filter(is_right).count(), 4, "round {round}");
        assert_eq!(world.tables.len::<Task>(), 4 * round);
    }
}

#[test]
fn a_replica_without_an_address_does_not_block_the_others() {
    let mut world = world(5);
    world.update("s", |spec| set_image(spec, "new"));
    world.pass(300);
    let images: Vec<_> = running(&world).into_iter().map(image).collect();
    assert_eq!(images, [Some("new"); 4]);
}
