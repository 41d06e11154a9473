//! What followers are sent.

use std::time::UNIX_EPOCH;

use swarm_proto::timestamp::from_system_time;
use swarm_proto::v1::{Cluster, ClusterSpec, DataPath, Driver, NodeDescription};

use super::*;

#[test]
fn an_endpoint_follows_its_task() {
    use TaskState::{Assigned, Complete, Failed, Pending, Remove, Running, Shutdown};
    let mut world = World::new();
    world.put(service("web", &["a"]));
    world.put(task(2, 1, &["a"]));
    let mut follower = world.follower("n1");
    for (state, desired, expect) in [
        (Pending, Running, ""),
        (Assigned, Running, " .3@2:Starting"),
        (Running, Running, " .3@2:Serving"),
        (Running, Complete, " .3@2:Serving"),
        (Running, Shutdown, " .3@2:Draining"),
        (Running, Remove, " .3@2:Draining"),
        (Failed, Running, ""),
    ] {
        world.put(in_state(task(3, 2, &["a"]), state, desired));
        assert_eq!(follower.show(&mut world), format!("a: web=200 .2@1:Serving{expect}"));
    }
    let (_, services, endpoints) = &follower.view.networks["a"];
    assert_eq!(services["web"].aliases, ["on-a"]);
    assert_eq!(endpoints[&0x0a00_0002].names, ["t2"]);
    world.put(node(1, NodeState::Down));
    assert_eq!(follower.show(&mut world), "a: web=200 .2@1:Draining");
}

#[test]
fn a_node_gets_only_its_own_overlay_networks() {
    let mut world = World::new();
    let mut follower = world.follower("n1");
    let mut local = task(4, 1, &["b"]);
    let driver_state = Some(Driver { name: "bridge".into(), ..Driver::default() });
    local.networks[0].network = Some(Network { driver_state, ..network("bridge") }.into());
    world.put(local);
    world.put(task(3, 2, &["a", "b"]));
    assert_eq!(world.publish().followers, ["n2".into()].into());
    assert_eq!(follower.pull(&mut world.publisher), None);
    assert_eq!(follower.view, View::default());

    world.put(Task { service_id: String::new(), ..task(2, 1, &["a"]) });
    assert_eq!(follower.show(&mut world), "a: =0 .2@1:Serving .3@2:Serving");
    world.delete::<Task>("t2");
    follower.show(&mut world);
    assert_eq!(follower.view, View::default());
}

#[test]
fn all_nodes_follow_the_ingress_network_while_it_is_used() {
    let mut world = World::new();
    let mut follower = world.follower("n3");
    world.put(service("web", &["a", "ingress"]));
    assert_eq!(follower.show(&mut world), "ingress: =0");
    assert_eq!(follower.view.peers.len(), 3);
    world.put(task(2, 1, &["ingress", "a"]));
    world.put(service("web", &["a"]));
    assert_eq!(follower.show(&mut world), "ingress: =0 .2@1:Serving");
    let (_, services, endpoints) = &follower.view.networks["ingress"];
    let endpoint = &endpoints[&0x0a00_0002];
    assert_eq!(
        (services["web"].ports.len(), endpoint.ports.len(), endpoint.names.len()),
        (0, 1, 0)
    );
    world.delete::<Task>("t2");
    assert!(world.publish().followers.contains("n3"));
    assert_eq!(follower.show(&mut world), "");
}

#[test]
fn a_stream_works_once_its_node_has_a_number() {
    let mut world = World::new();
    world.put(Node { number: 0, ..node(4, NodeState::Ready) });
    world.put(service("web", &["ingress"]));
    let mut follower = world.follower("n4");
    assert_eq!(follower.show(&mut world), "");

    let path = DataPath {
        address: "2001:db8::4".into(),
        wireguard_key: vec![7; 32],
        ..Default::default()
    };
    let description = Some(NodeDescription { data_path: Some(path.into()), ..Default::default() });
    world.put(Node { description, ..node(4, NodeState::Ready) });
    assert!(world.publish().followers.contains("n4"));
    let frame = follower.pull(&mut world.publisher).expect("a frame");
    assert_eq!((frame.own_number, frame.networks.len()), (4, 1));
    let addresses: Vec<&str> = frame.peers.iter().map(|peer| peer.address.as_str()).collect();
    assert_eq!(addresses, ["192.0.2.1", "192.0.2.2", "192.0.2.3", "2001:db8::4"]);
    assert_eq!(frame.peers[3].wireguard_key, [7; 32]);
}

#[test]
fn the_first_and_the_last_stock_engine_cause_a_snapshot() {
    let mut world = World::new();
    let mut follower = world.follower("n1");
    let mut next = |world: &mut World| {
        let is_woken = world.publish().followers.contains("n1");
        let frame = follower.pull(&mut world.publisher).filter(|_| is_woken)?;
        Some((frame.is_snapshot, frame.has_stock_engines, frame.stock_addresses.concat()))
    };
    let stock = |id: &str| Node {
        id: id.into(),
        description: Some(Default::default()),
        status: Some(swarm_proto::v1::NodeStatus {
            addr: format!("address of {id}"),
            ..Default::default()
        }),
        ..Default::default()
    };
    world.put(stock("a"));
    assert_eq!(next(&mut world), Some((true, true, "address of a".into())));
    world.put(stock("b"));
    world.delete::<Node>("a");
    assert_eq!(next(&mut world), Some((false, false, "address of b".into())));
    world.delete::<Node>("b");
    assert_eq!(next(&mut world), Some((true, false, String::new())));
}

#[test]
fn the_cluster_chooses_the_port() {
    let mut world = World::new();
    let mut follower = Follower::new("n1");
    assert_eq!(follower.pull(&mut world.publisher).map(|frame| frame.vxlan_port), Some(4789));
    let annotations = Some(Annotations { name: "default".into(), ..Annotations::default() });
    let spec = Some(ClusterSpec { annotations, ..ClusterSpec::default() });
    world.put(Cluster { id: "c".into(), spec, vxlanudp_port: 7789, ..Cluster::default() });
    world.publish();
    assert_eq!(follower.pull(&mut world.publisher).map(|frame| frame.vxlan_port), Some(7789));
}

#[test]
fn stopping_tasks_keep_their_removed_service_and_network() {
    let mut world = World::new();
    world.put(service("web", &["a"]));
    world.put(in_state(task(2, 1, &["a"]), TaskState::Running, TaskState::Remove));
    let mut follower = world.follower("n1");
    assert_eq!(follower.show(&mut world), "a: web=200 .2@1:Draining");
    world.delete::<Service>("web");
    world.delete::<Network>("a");
    assert_eq!(follower.show(&mut world), "a: =0 .2@1:Draining");
    world.publisher = Publisher::new(world.now, &world.tables);
    assert_eq!(world.follower("n1").view, follower.view);
}

#[test]
fn followers_share_updates_and_a_slow_one_gets_a_single_frame() {
    let mut world = World::new();
    (1..=3).for_each(|node| world.put(task(node + 1, node, &["a"])));
    world.publish();
    let [mut first, mut second, mut slow] = ["n1", "n2", "n3"].map(|id| world.follower(id));
    for round in 0..200 {
        let state = [TaskState::Starting, TaskState::Running][round % 2];
        world.put(in_state(task(9, 1, &["a"]), state, TaskState::Running));
        world.publish();
        let [one, other] = [&mut first, &mut second]
            .map(|follower| world.publisher.next_frame(&mut follower.cursor).expect("a frame"));
        assert_eq!((one.parts.len(), one.parts[1].as_ptr()), (2, other.parts[1].as_ptr()));
    }
    let frame = slow.pull(&mut world.publisher).expect("a frame");
    assert!(frame.networks[0].definition.is_some(), "the journal is bounded");
    assert_eq!(slow.view, world.follower("n3").view);
}

#[test]
fn a_key_that_two_nodes_have_goes_to_the_one_that_was_alive_last() {
    let mut world = World::new();
    world.put(service("web", &["ingress"]));
    world.publish();
    let mut follower = world.follower("n1");
    for (number, machine, down_since, owner) in [
        (2, "a", None, 2),
        (3, "b", None, 2),
        (2, "a", Some(10), 3),
        (3, "b", Some(20), 3),
        (2, "a", None, 2),
        (3, "a", None, 3),
    ] {
        let mut node = node(number, down_since.map_or(NodeState::Ready, |_| NodeState::Down));
        let path = DataPath { wireguard_key: vec![7; 32], ..Default::default() };
        node.description =
            Some(NodeDescription { data_path: Some(path.into()), ..Default::default() });
        node.status.get_or_insert_default().addr = machine.into();
        node.status.get_or_insert_default().down_since =
            down_since.map(|seconds| from_system_time(UNIX_EPOCH + Duration::from_secs(seconds)));
        world.put(node);
        world.publish();
        follower.pull(&mut world.publisher);
        let with_key = follower.view.peers.values().filter(|peer| !peer.wireguard_key.is_empty());
        assert_eq!(with_key.map(|peer| peer.number).collect::<Vec<_>>(), [owner]);
    }
}
