//! Overlay networks of stock engines that share a store (`--cluster-store`), when an engine is lost.

use serde_json::{Value, json};
use swarm_testkit::{
    Engine as _, Etcd, KeyStore as _, Lab, StockEngine, require_command, wait_until,
};

use crate::standalone::FIRST_NAME;
use crate::standalone::basics::{Manager, empty_engines, load};
use swarm_e2e::{PATIENCE, await_output, can_run};

/// Prefers the second engine.
const ON_SECOND: [&str; 2] = ["--env", "constraint:node==~node2"];

const MOVES: [&str; 2] = ["--env", "reschedule:on-node-failure"];

/// A container's addresses and aliases in its networks, without values that each engine chooses itself.
fn networks(manager: &Manager, name: &str) -> Value {
    let told = manager.docker(&["inspect", "--format", "{{json .NetworkSettings.Networks}}", name]);
    let told: Value = serde_json::from_str(&told.ok()).expect("networks");
    let of = |network: &str| json!([told[network]["IPAddress"], told[network]["Aliases"][0]]);
    json!([told.as_object().map(serde_json::Map::len), of("mynet"), of("other")])
}

#[test]
#[ignore = "long: it starts several Docker Engines for a rare case"]
fn a_container_keeps_its_networks_when_it_is_made_anew() {
    if !(can_run() && require_command("dockerd") && require_command("etcd")) {
        return;
    }
    let lab = Lab::new();
    let store = Etcd::start(vec![lab.host("store")]);
    let clustering = [&format!("--cluster-store={}", store.url()), "--cluster-advertise=eth0:2375"];
    let (engines, list) = empty_engines(&lab, 2, &clustering);
    load(&lab, &engines);
    let manager = Manager::start(lab.host("manager"), &[], &list);
    manager.await_status(&["Healthy"; 2]);
    for (name, subnet) in [("mynet", "10.50.0.0/24"), ("other", "10.51.0.0/24")] {
        let create = ["network", "create", "--driver", "overlay", "--subnet", subnet, name];
        manager.docker(&create).ok();
        let lists = |engine: &StockEngine| engine.docker(&["network", "inspect", name]).success();
        wait_until(PATIENCE, "all to have it", || engines.iter().all(lists).then_some(()));
    }
    manager
        .run_sleeper(&[&ON_SECOND[..], &["--name", "stays", "--network", "mynet"]].concat())
        .ok();
    let bound = ["--name", "bound", "--network", "mynet", "--env", "constraint:node==node2"];
    manager.run_sleeper(&[&bound[..], &MOVES].concat()).ok();
    // The manager also notices changes that are made directly on an engine.
    engines[1].docker(&["network", "connect", "other", "bound"]).ok();
    let in_other = ["ps", "--no-trunc", FIRST_NAME, "--filter", "network=other"];
    await_output(&manager, &in_other, |names| names == "node2/bound");
    let moves = ["--name", "moves", "--cpu-shares", "1"];
    let placed = ["--network", "mynet", "--ip", "10.50.0.77", "--network-alias", "web"];
    manager.run_sleeper(&[&ON_SECOND[..], &MOVES, &moves, &placed].concat()).ok();
    assert_eq!(manager.node_of("moves"), "node2");
    let second = ["network", "connect", "--alias", "also", "--ip", "10.51.0.88", "other", "moves"];
    manager.docker(&second).ok();

    engines[1].host().cut_off();
    let running = ["ps", "--no-trunc", FIRST_NAME];
    await_output(&manager, &running, |names| names == "node1/moves");
    assert_eq!(
        networks(&manager, "moves"),
        json!([2, ["10.50.0.77", "web"], ["10.51.0.88", "also"]])
    );

    // A container without a reschedule policy has to be recreated by hand.
    let again = ["run", "--detach", "--name", "stays", "--network", "mynet", swarm_e2e::IMAGE];
    let again = [&again[..], &["sleep", "1000"]].concat();
    let taken = engines[0].docker(&again).refused();
    assert!(taken.contains("endpoint with name stays already exists"), "{taken}");
    engines[0].docker(&["rm", "stays"]).ok();
    let gone = ["network", "disconnect", "mynet", "stays"];
    assert!(manager.docker(&gone).refused().contains("running on unhealthy node"));
    manager.docker(&["network", "disconnect", "--force", "mynet", "stays"]).ok();
    engines[0].docker(&again).ok();

    engines[1].host().reconnect();
    manager.await_status(&["Healthy"; 2]);
    let all = ["ps", "--all", "--no-trunc", FIRST_NAME];
    await_output(&engines[1], &all, |all| all == "bound\nstays" || all == "stays\nbound");
    // Removing the stale container did not affect the network, and the container that could not be moved kept its
    // address.
    let format = "{{.NetworkSettings.Networks.mynet.IPAddress}}";
    let bound = engines[1].inspect("bound", format);
    for (name, expect) in [("web", "10.50.0.77"), ("moves", "10.50.0.77"), ("bound", &bound)] {
        let address = engines[0].docker(&["exec", "stays", "nslookup", name]).ok();
        assert!(!expect.is_empty() && address.contains(expect), "{name}: {address}");
    }
}
