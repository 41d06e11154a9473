//! Containers that are no tasks, on overlay networks.

use std::net::{IpAddr, Ipv4Addr};

use swarm_e2e::{await_output, can_run};
use swarm_testkit::{Daemon, Engine, Lab};

use super::{address_of, await_addresses, client, serve};
use crate::networks::docker;
use crate::probe::{self, IMAGE, Place};

#[test]
fn containers_attach_on_any_node() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 1);
    let (manager, worker) = (&cluster[0], &cluster[1]);
    let flags =
        "--subnet 10.9.0.0/24 --gateway 10.9.0.254 --ip-range 10.9.0.0/28 --aux-address a=10.9.0.1";
    let id = docker(manager, &format!("network create -d overlay --attachable {flags} net")).ok();
    let first = client(manager, "first", "--network net");
    assert_eq!(address_of(manager, "first", "net"), Ipv4Addr::new(10, 9, 0, 2));

    // The worker knows neither the name nor the ID.
    assert!(!docker(worker, "network ls").ok().contains("net "));
    let fixed = Ipv4Addr::new(10, 9, 0, 77);
    client(
        worker,
        "second",
        &format!("--network {} --ip {fixed} --network-alias two -p 81:80", &id[..8]),
    );
    assert_eq!(address_of(worker, "second", "net"), fixed);
    for name in ["second", "two"] {
        assert_eq!(await_addresses(&first, name, 1), [fixed]);
    }
    assert_eq!(first.await_answer((fixed, 80)).host, "second");
    assert_eq!(
        Place::host(manager.host()).await_answer((worker.host().address(), 81)).host,
        "second"
    );

    docker(worker, "restart -t 0 second").ok();
    assert_eq!(first.await_answer((fixed, 80)).host, "second");
    docker(worker, "rename second renamed").ok();
    assert_eq!(await_addresses(&first, "renamed", 1), [fixed]);

    let third = client(worker, "third", "");
    docker(worker, "network connect --alias two net third").ok();
    await_addresses(&first, "two", 2);
    let own = IpAddr::from(address_of(worker, "third", "net"));
    let to = await_addresses(&third, "first", 1)[0];
    assert_eq!(third.await_answer((to, 80)).client.ip().to_canonical(), own);
    // Without its bridge, it leaves through the gateway bridge.
    docker(worker, "network disconnect bridge third").ok();
    assert_eq!(third.await_answer((worker.host().address(), 81)).host, "second");
    docker(worker, "network disconnect net third").ok();
    assert_eq!(docker(worker, "exec third ls /sys/class/net").ok(), "lo");
    await_addresses(&first, "two", 1);

    assert!(docker(manager, "network rm net").refused().contains("is in use by task"));
    docker(worker, "stop -t 0 renamed").ok();
    docker(manager, "rm -f first").ok();
    await_output(manager, &["network", "rm", "net"], |text| text == "net");
    await_output(worker, &["network", "ls"], |text| !text.contains("overlay"));
    assert!(docker(worker, "start renamed").refused().contains("network net not found"));
}

#[test]
fn refuses_what_the_managers_do_not_allow() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 1);
    let (manager, worker) = (&cluster[0], &cluster[1]);
    docker(manager, "network create -d overlay closed").ok();
    docker(manager, "network create -d overlay --attachable --ipv6 --subnet 10.9.0.0/24 --subnet fd09::/64 open").ok();
    serve(manager, "web", 1, "--network closed --constraint node.role==manager");
    client(manager, "holder", "--network open --ip 10.9.0.7");
    for node in [manager, worker] {
        for (flags, message) in [
            ("--network closed", "network closed not manually attachable"),
            ("--network ingress", "network ingress not manually attachable"),
            ("--network missing", "network missing not found"),
            ("--network open --ip 10.9.0.7", "10.9.0.7 is already in use"),
            ("--network open --ip 10.8.0.7", "10.8.0.7"),
            ("--network open --ip6 fd09::7", "follows from its IPv4 address"),
            // A label does not make a task.
            ("--network closed --label com.docker.swarm.task.id=x", "not manually attachable"),
        ] {
            let refusal = docker(node, &format!("run --rm {flags} {IMAGE} true")).refused();
            assert!(refusal.contains(message), "{flags}: {refusal}");
        }
    }
    docker(manager, &format!("create --name stopped {IMAGE}")).ok();
    assert!(docker(manager, "network connect missing stopped").refused().contains("not found"));
    assert!(docker(manager, "network connect open holder").refused().contains("already exists"));
    // No refused start keeps an address.
    manager.docker(&["rm", "-f", "holder"]).ok();
    await_output(manager, &["network", "rm", "open"], |text| text == "open");
}

#[test]
fn a_node_that_leaves_gives_up_its_attachments() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 1);
    docker(&cluster[0], "network create -d overlay --attachable net").ok();
    client(&cluster[1], "member", "--network net");
    docker(&cluster[1], "swarm leave").ok();
    assert_eq!(docker(&cluster[1], "exec member ls /sys/class/net").ok(), "lo");
    await_output(&cluster[0], &["network", "rm", "net"], |text| text == "net");
}

#[test]
fn the_gateway_bridge_keeps_its_subnet_and_overlaps_with_no_network() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 0);
    let node = &cluster[0];
    docker(node, "network create --subnet 172.30.0.0/16 docker_gwbridge").ok();
    docker(node, "network prune -f").ok();
    docker(node, "network create -d overlay --attachable net").ok();
    let routes = docker(node, &format!("run --rm --network net {IMAGE} ip route")).ok();
    assert!(routes.contains("default via 172.30.0.1"), "{routes}");
    docker(node, "network create -d overlay --attachable --subnet 172.30.5.0/24 same").ok();
    let refusal = docker(node, &format!("run --rm --network same {IMAGE} true")).refused();
    assert!(
        refusal.contains("overlaps with the subnet 172.30.5.0/24 of network same"),
        "{refusal}"
    );
}

#[test]
fn new_networks_avoid_the_gateway_bridge() {
    if !can_run() {
        return;
    }
    let lab = Lab::new();
    let pool = "10.74.64.0/18";
    let node = Daemon::start(
        lab.host("node"),
        &["--default-address-pool", &format!("base={pool},size=24")],
    );
    let archive = lab.folder().join("probe.tar");
    std::fs::write(&archive, probe::image_tar()).expect("written");
    docker(&node, &format!("load --input {}", archive.display())).ok();
    let address = node.host().address();
    docker(&node, &format!("swarm init --advertise-addr {address} --default-addr-pool {pool}"))
        .ok();
    docker(&node, "network create local").ok();
    for name in ["one", "two", "three", "four"] {
        docker(&node, &format!("network create -d overlay --attachable {name}")).ok();
        docker(&node, &format!("run --rm --network {name} {IMAGE} true")).ok();
    }
}

#[test]
fn the_name_of_an_overlay_network_wins_over_the_short_id_of_a_bridge() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 0);
    let node = &cluster[0];
    let id = docker(node, "network create local").ok();
    let networks_of = |container| {
        let format = "{{range $name, $_ := .NetworkSettings.Networks}}{{$name}} {{end}}";
        node.docker(&["inspect", "--format", format, container]).ok()
    };
    let (first, second, unused) = (&id[..4], &id[..5], &id[..6]);
    for name in [first, second] {
        docker(node, &format!("network create -d overlay --attachable {name}")).ok();
    }
    client(node, "one", &format!("--network {first}"));
    docker(node, &format!("network connect {second} one")).ok();
    assert_eq!(networks_of("one"), format!("{first} {second}"));

    client(node, "two", &format!("--network {unused}"));
    assert_eq!(networks_of("two"), "local");
    docker(node, &format!("network connect {unused} one")).ok();
    assert_eq!(networks_of("one"), format!("{first} {second} local"));
}
