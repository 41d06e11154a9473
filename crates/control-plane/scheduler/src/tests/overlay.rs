//! Placement of tasks with overlay networks.

use swarm_proto::network::ENCRYPTED_OPTION;
use swarm_proto::v1::{DataPath, Driver, Network, NetworkAttachment, NetworkSpec, NodeRole};

use super::*;

/// A task on an overlay network with one of the features "ipv6" and "encrypted", or none.
fn on_overlay(id: &str, feature: &str) -> Task {
    let options = (feature == "encrypted").then(|| (ENCRYPTED_OPTION.into(), String::new()));
    let network = Network {
        spec: Some(NetworkSpec { ipv6_enabled: feature == "ipv6", ..Default::default() }),
        driver_state: Some(Driver {
            name: "overlay".into(),
            options: options.into_iter().collect(),
        }),
        ..Default::default()
    };
    let networks = vec![NetworkAttachment { network: Some(network.into()), ..Default::default() }];
    Task { networks, ..task(id, "s") }
}

fn own(id: &str, change: fn(&mut DataPath)) -> Node {
    let mut node = node(id);
    let path = node.description.get_or_insert_default().data_path.get_or_insert_default();
    change(path);
    node
}

#[test]
fn nodes_that_lack_a_feature_are_skipped_with_their_reason() {
    let mut older = node("n");
    older.status.get_or_insert_default().swift = true;
    let no_vxlan = own("n", |path| path.overlay_error = "no VXLAN".into());
    let no_ipv6 = own("n", |path| path.ipv6_error = "no IPv6".into());
    let no_tun = own("n", |path| path.encryption_error = "no TUN".into());
    for (node, feature, reason) in [
        (node("n"), "", ""),
        (
            node("n"),
            "encrypted",
            "encrypted networks not available on 1 node: Docker Engine, with which no other node's kernel can speak ESP",
        ),
        (older, "", "overlay networks not available on 1 node: older version"),
        (no_vxlan, "", "overlay networks not available on 1 node: no VXLAN"),
        (no_ipv6.clone(), "ipv6", "overlay networks with IPv6 not available on 1 node: no IPv6"),
        (no_tun.clone(), "encrypted", "encrypted networks not available on 1 node: no TUN"),
        (no_ipv6, "encrypted", ""),
        (no_tun, "ipv6", ""),
    ] {
        let mut world = World::new();
        world.service("s", replicated());
        world.node(node);
        let global = Task { node_id: "n".into(), ..on_overlay("global", feature) };
        create(&mut world, [on_overlay("t", feature), global, task("plain", "s")]);
        world.settle();
        assert_eq!((world.err("global"), world.err("plain")), (reason, ""));
        assert_eq!(world.task("t").node_id.is_empty(), !reason.is_empty());
        assert!(world.err("t").contains(reason), "{}", world.err("t"));
        world.apply(Write::UpdateNode(Box::new(own("n", |_| ()))));
        world.settle();
        assert_eq!((world.err("t"), world.err("global"), world.spread()["n"]), ("", "", 3));
    }
}

#[test]
fn a_stock_manager_keeps_networks_with_ipv6_on_stock_engines() {
    let mut world = World::new();
    world.service("s", replicated());
    world.node(Node { role: NodeRole::Manager.into(), ..node("stock") });
    world.node(own("own", |_| ()));
    let pinned = Task {
        networks: on_overlay("", "ipv6").networks,
        ..constrained(task("b", "s"), "node.id==own")
    };
    create(&mut world, [on_overlay("a", "ipv6"), pinned]);
    world.settle();
    assert_eq!(world.task("a").node_id, "stock");
    assert!(
        world.err("b").contains("on 1 node: the swarm has a manager with Docker Engine"),
        "{}",
        world.err("b")
    );
    world.apply(Write::UpdateNode(Box::new(node("stock"))));
    world.settle();
    assert_eq!(world.task("b").node_id, "own");
}

#[test]
fn beside_stock_engines_encrypted_networks_need_esp_unless_no_node_has_it() {
    let lacking = "encrypted networks not available on 1 node: no ESP";
    let stock = "encrypted networks not available on 1 node: Docker Engine, with which no other node's kernel can speak ESP";
    for (stock_role, has_esp, expect) in [
        (NodeRole::Worker, true, ["", "", lacking]),
        (NodeRole::Worker, false, [stock, "", ""]),
        (NodeRole::Manager, false, ["", lacking, lacking]),
    ] {
        let mut world = World::new();
        world.service("s", replicated());
        let without_esp = |id| own(id, |path| path.esp_error = "no ESP".into());
        world.node(Node { role: stock_role.into(), ..node("stock") });
        world.node(if has_esp { own("a", |_| ()) } else { without_esp("a") });
        world.node(without_esp("b"));
        let ids = ["stock", "a", "b"];
        create(
            &mut world,
            ids.map(|id| Task { node_id: id.into(), ..on_overlay(id, "encrypted") }),
        );
        world.settle();
        assert_eq!(ids.map(|id| world.err(id)), expect, "{stock_role:?} {has_esp}");
    }
}
