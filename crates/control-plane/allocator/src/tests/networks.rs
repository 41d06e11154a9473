//! Subnets, gateways and VXLAN IDs.

use swarm_proto::network::VNI_OPTION;

use super::*;

fn summary(network: &Network) -> String {
    let configs = network.ipam.iter().flat_map(|ipam| &ipam.configs);
    let subnets: Vec<_> = configs.map(|it| format!("{} via {}", it.subnet, it.gateway)).collect();
    format!("{}; {}", subnets.join(", "), network.option(VNI_OPTION).expect("allocated"))
}

fn with_pools(pools: &[&str], size: u32) -> World {
    let mut world = World::new();
    world.change("c", |cluster: &mut Cluster| {
        cluster.default_address_pool = pools.iter().map(|pool| (*pool).into()).collect();
        cluster.subnet_size = size;
    });
    world
}

#[test]
fn gives_what_a_specification_leaves_open() {
    for (flags, expect) in [
        ("", "10.0.1.0/24 via 10.0.1.1; 4097"),
        ("ingress", "10.255.0.0/16 via 10.255.0.1; 4097"),
        ("subnet=10.1.0.0/16 gateway=10.1.9.9 vni=7,8 mtu=1400", "10.1.0.0/16 via 10.1.9.9; 7"),
        ("subnet=10.1.0.0/16 range=10.1.5.0/24", "10.1.0.0/16 via 10.1.5.0; 4097"),
        ("subnet=10.1.0.0/24 aux=10.1.0.1", "10.1.0.0/24 via 10.1.0.2; 4097"),
        (
            "subnet=10.2.0.0/24 subnet=10.1.0.0/30 vni=4097",
            "10.2.0.0/24 via 10.2.0.1, 10.1.0.0/30 via 10.1.0.1; 4097,4098",
        ),
        ("ipv6 subnet=fd01::/96", "10.0.1.0/24 via 10.0.1.1, fd01::/96 via fd01::1; 4097"),
    ] {
        let mut world = World::new();
        world.network("first", "");
        assert_eq!(summary(&world.network("net", flags)), expect, "{flags}");
    }
}

#[test]
fn refuses_what_cannot_work() {
    for (flags, expect) in [
        ("subnet=10.1.0.0", "invalid subnet 10.1.0.0"),
        ("subnet=10.1.0.7/24", "it should be 10.1.0.0/24"),
        ("subnet=10.1.0.0/31", "the longest prefix is /30"),
        ("subnet=169.254.1.0/24", "link-local"),
        ("subnet=0.0.0.0/0", "loopback"),
        ("subnet=10.0.0.0/16", "10.0.0.0/16 overlaps 10.0.0.0/24 of network first"),
        ("subnet=10.1.0.0/16 subnet=10.1.1.0/24", "10.1.0.0/16 and 10.1.1.0/24 overlap"),
        ("subnet=10.1.0.0/24 gateway=x", "invalid gateway x"),
        ("subnet=10.1.0.0/24 gateway=10.2.0.1", "does not contain gateway 10.2.0.1"),
        ("subnet=10.1.0.0/24 gateway=10.1.0.255", "10.1.0.255 cannot be the gateway"),
        ("subnet=10.1.0.0/24 range=10.1.0.0/16", "does not contain range 10.1.0.0/16"),
        ("subnet=10.1.0.0/24 aux=10.2.0.1", "does not contain auxiliary address"),
        ("subnet=10.1.0.0/24 gateway=10.1.0.5 aux=10.1.0.5", "cannot be the auxiliary address"),
        ("subnet=10.1.0.0/30 aux=10.1.0.1 aux=10.1.0.2", "no address is left for the gateway"),
        ("subnet=fd01::/64", "the network does not enable IPv6"),
        ("ipv6 subnet=fd01::/112", "the longest prefix is /96"),
        ("ipv6 subnet=fd01::/64 subnet=fd02::/64", "only one IPv6 subnet"),
        ("ipv6 subnet=fd01::/64 range=fd01::/80", "it cannot have a range"),
        ("vni=4096", "VXLAN ID 4096 is in use by network first"),
        ("vni=5,5", "different numbers from 1 to 16777215"),
        ("vni=16777216", "different numbers from 1 to 16777215"),
        ("mtu=big", "a number from 576 to 65535"),
        ("ipv6 mtu=1200", "a number from 1280 to 65535"),
        ("ipam=dhcp", "the IPAM driver \"dhcp\" is not supported"),
    ] {
        let mut world = World::new();
        world.network("first", "");
        let error = world.create(&network("net", flags)).expect_err(flags);
        assert!(error.contains(expect), "{flags}: {error}");
    }
}

#[test]
fn takes_subnets_from_the_pools_and_avoids_the_addresses_of_nodes() {
    let mut world = with_pools(&["192.168.0.0/25", "172.30.0.0/26"], 26);
    let mut node = own_node("n");
    node.status.get_or_insert_default().addr = "192.168.0.9".into();
    world.put(node);
    assert_eq!(summary(&world.network("a", "")), "192.168.0.64/26 via 192.168.0.65; 4096");
    assert_eq!(summary(&world.network("b", "")), "172.30.0.0/26 via 172.30.0.1; 4097");
    let error = world.create(&network("c", "")).expect_err("the pools are used up");
    assert!(error.contains("192.168.0.0/25, 172.30.0.0/26 has no free /26"), "{error}");
}

#[test]
fn avoids_what_nodes_route_to_unless_it_is_named_or_nothing_else_is_left() {
    let routing = |mut world: World| {
        let mut node = own_node("n");
        let path = node.description.get_or_insert_default().data_path.get_or_insert_default();
        path.routes = ["10.0.0.0/16", "10.255.3.0/24", "nonsense"].map(String::from).into();
        world.put(node);
        world
    };
    for (world, flags, expect) in [
        (World::new(), "", "10.1.0.0/24"),
        (World::new(), "ingress", "10.254.0.0/16"),
        (World::new(), "subnet=10.0.5.0/24", "10.0.5.0/24"),
        (with_pools(&["10.0.8.0/22"], 24), "", "10.0.8.0/24"),
    ] {
        let found = summary(&routing(world).network("a", flags));
        assert!(found.starts_with(expect), "{flags}: {found}");
    }
}

#[test]
fn the_ingress_network_stays_within_the_pools() {
    for (pool, size, expect) in [
        ("10.20.0.0/16", 24, "10.20.240.0/20"),
        ("10.20.0.0/22", 24, "10.20.3.0/24"),
        ("10.0.0.0/8", 12, "10.255.0.0/16"),
    ] {
        let ingress = with_pools(&[pool], size).network("ingress", "ingress");
        assert!(summary(&ingress).starts_with(expect), "{pool}: {}", summary(&ingress));
    }
}

#[test]
fn each_network_has_its_own_unique_local_prefix() {
    let mut world = World::new();
    let [a, b] =
        ["a", "b"].map(|id| world.network(id, "ipv6").ipam.expect("set").configs.remove(1));
    assert!(a.subnet.starts_with("fd") && a.subnet.ends_with("::/64"), "{a:?}");
    assert_ne!(a.subnet, b.subnet);
}

#[test]
fn a_removed_network_keeps_its_subnet_and_id_until_its_tasks_have_stopped() {
    let mut world = World::new();
    world.network("old", "");
    world.service("s", &["old"], vec![]);
    world.task("t", "s");
    world.settle();
    world.report("t", "n", TaskState::Running);
    world.delete::<Service>("s");
    world.delete::<Network>("old");
    let error = world.create(&network("new", "vni=4096")).expect_err("in use");
    assert!(error.contains("until the tasks of the removed network old have stopped"), "{error}");
    assert_eq!(summary(&world.network("a", "")), "10.0.1.0/24 via 10.0.1.1; 4097");
    assert_eq!(
        summary(&world.network("b", "subnet=10.0.0.0/24")),
        "10.0.0.0/24 via 10.0.0.1; 4098"
    );
    world.report("t", "n", TaskState::Shutdown);
    assert_eq!(summary(&world.network("c", "")), "10.0.2.0/24 via 10.0.2.1; 4096");
}

#[test]
fn allocates_the_networks_that_a_stock_leader_left_bare() {
    let mut world = World::new();
    ["a", "b"].into_iter().for_each(|id| world.put(network(id, "")));
    world.service("s", &["a", "b"], vec![]);
    world.fail_over();
    world.wait(0);
    assert_eq!(world.endpoint("s"), "10.0.0.2/24 10.0.1.2/24");
}
