//! Nothing is given twice, whatever changes and however often the leader does (moby#41668).

use std::collections::BTreeSet;

use proptest::prelude::*;
use swarm_proto::network::VNI_OPTION;

use super::*;
use crate::holdings::Holder as _;
use crate::task::is_waiting;

const NETWORKS: [&str; 3] = ["ingress", "a", "b"];

#[derive(Debug, Clone)]
enum Step {
    Network(usize),
    RemoveNetwork(usize),
    /// A service, the bits of its networks, and its published ports.
    Service(u8, u8, Vec<u32>),
    RemoveService(u8),
    Task(u8),
    /// Moves a task on: it runs on a node, ends, or is deleted.
    Advance(usize, u8),
    Node(u8, bool),
    RemoveNode(u8),
    Wait(u64),
    /// Only so many planned writes are committed. Then the loop restarts, or another manager leads.
    Interrupt(usize, bool),
}

fn step() -> impl Strategy<Value = Step> {
    let ports = prop::collection::btree_set(prop_oneof![Just(0), 30_000..30_004u32], 0..3);
    prop_oneof![
        1 => (0..3usize).prop_map(Step::Network),
        1 => (0..9usize).prop_map(Step::RemoveNetwork),
        4 => (0..4u8, 0..4u8, ports).prop_map(|(id, on, ports)| Step::Service(id, on, Vec::from_iter(ports))),
        1 => (0..4u8).prop_map(Step::RemoveService),
        10 => (0..4u8).prop_map(Step::Task),
        10 => (0..99usize, 0..4u8).prop_map(|(task, node)| Step::Advance(task, node)),
        2 => (0..4u8, any::<bool>()).prop_map(|(id, is_stock)| Step::Node(id, is_stock)),
        1 => (0..4u8).prop_map(Step::RemoveNode),
        5 => prop_oneof![0..3u64, Just(40)].prop_map(Step::Wait),
        4 => (0..6usize, any::<bool>()).prop_map(|(kept, is_new)| Step::Interrupt(kept, is_new)),
    ]
}

fn run(world: &mut World, index: usize, step: Step) {
    match step {
        Step::Network(which) if world.tables.by_name::<Network>(NETWORKS[which]).is_none() => {
            let flags = if which == 0 { "ingress" } else { "" };
            let id = format!("network{index}");
            world.create(&Network { id, ..network(NETWORKS[which], flags) }).expect("allocated");
        }
        Step::Network(_) => {}
        Step::RemoveNetwork(which) => {
            let network =
                NETWORKS.get(which).and_then(|name| world.tables.by_name::<Network>(name));
            world.delete::<Network>(&network.map_or_default(|it| it.id.clone()));
        }
        Step::Service(id, on, ports) => {
            let networks: Vec<_> =
                (1..3).filter(|bit| on & bit != 0).map(|bit| NETWORKS[usize::from(bit)]).collect();
            world.service(
                &format!("s{id}"),
                &networks,
                ports.iter().map(|it| port(*it, 80)).collect(),
            );
        }
        Step::RemoveService(id) => world.delete::<Service>(&format!("s{id}")),
        Step::Task(service) => {
            if world.tables.get::<Service>(&format!("s{service}")).is_some() {
                world.task(&format!("t{index}"), &format!("s{service}"));
            }
        }
        Step::Advance(which, node) => {
            let which = which % world.tables.len::<Task>().max(1);
            let Some(task) = world.tables.iter::<Task>().nth(which).cloned() else { return };
            match task.status.as_ref().map(TaskStatus::state) {
                Some(TaskState::Pending) => {
                    world.report(&task.id, &format!("n{node}"), TaskState::Running)
                }
                Some(TaskState::Running) => {
                    world.report(&task.id, &task.node_id, TaskState::Failed)
                }
                _ => world.delete::<Task>(&task.id),
            }
        }
        Step::Node(id, is_stock) => {
            let id = format!("n{id}");
            let new = if is_stock { stock_node(&id) } else { own_node(&id) };
            let old = world.tables.get::<Node>(&id).map_or(new.clone(), |old| Node::clone(old));
            world.put(Node { description: new.description, ..old });
        }
        Step::RemoveNode(id) => world.delete::<Node>(&format!("n{id}")),
        Step::Wait(seconds) => world.wait(seconds),
        Step::Interrupt(kept, is_new) => {
            let writes = world.allocator.plan(world.now, &world.tables);
            writes.into_iter().take(kept).for_each(|write| world.apply(write));
            if is_new {
                world.fail_over()
            } else {
                world.allocator.resync(world.now, &world.tables)
            }
        }
    }
}

#[track_caller]
fn assert_unique<T: Ord + std::fmt::Debug>(what: &str, values: impl Iterator<Item = T>) {
    let mut seen = BTreeSet::new();
    for value in values {
        assert!(!seen.contains(&value), "{what} {value:?} was given twice");
        seen.insert(value);
    }
}

fn check(tables: &Tables) {
    let addresses = tables.iter::<Task>().flat_map(|task| task.holdings());
    let addresses = addresses.chain(tables.iter::<Service>().flat_map(|it| it.holdings()));
    assert_unique("address", addresses.chain(tables.iter::<Node>().flat_map(|it| it.holdings())));
    let endpoints = tables.iter::<Service>().flat_map(|service| &service.endpoint);
    assert_unique("port", endpoints.flat_map(|it| &it.ports).map(|port| port.published_port));
    assert_unique("number", tables.iter::<Node>().map(|node| node.number).filter(|it| *it != 0));
    let live = tables.iter::<Task>().filter(|task| !task.holdings().is_empty());
    let copies = live.flat_map(|task| &task.networks).flat_map(|it| it.network.as_deref());
    let networks = tables.iter::<Network>().map(|it| &**it).chain(copies).map(|network| {
        let subnet = &network.ipam.as_ref().expect("allocated").configs[0].subnet;
        (&network.id, network.option(VNI_OPTION), subnet)
    });
    let networks = BTreeSet::from_iter(networks);
    assert_unique("VXLAN ID", networks.iter().map(|(_, vni, _)| vni));
    assert_unique("subnet", networks.iter().map(|(_, _, subnet)| subnet));
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..Default::default() })]

    #[test]
    fn nothing_is_given_twice_and_nothing_waits_without_need(steps in prop::collection::vec(step(), 0..150)) {
        let mut world = World::new();
        // Five addresses in each network, so that they are often full.
        world.change("c", |cluster: &mut Cluster| {
            cluster.default_address_pool = vec!["10.0.0.0/25".into(), "10.1.0.0/25".into()];
            cluster.subnet_size = 29;
        });
        for (index, step) in (0..3).map(Step::Network).chain(steps).enumerate() {
            run(&mut world, index, step);
            check(&world.tables);
        }
        // The second wait covers what the first one released.
        world.wait(40);
        world.wait(40);
        check(&world.tables);
        for task in world.tables.iter::<Task>().filter(|task| is_waiting(task)) {
            prop_assert_ne!(world.outcome(&task.id), "", "{} waits without a reason", &task.id);
        }
        let waiting = |world: &World| world.tables.iter::<Task>().filter(|it| is_waiting(it)).count();
        let before = waiting(&world);
        world.fail_over();
        world.wait(40);
        prop_assert_eq!(waiting(&world), before, "a new leader found more to allocate");
    }
}
