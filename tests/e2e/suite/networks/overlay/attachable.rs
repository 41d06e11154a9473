//! Containers that are no tasks, on overlay networks.

use std::net::{IpAddr, Ipv4Addr};

use swarm_e2e::{await_output, can_run};
use swarm_testkit::{Daemon, Engine, Lab};

use super::{address_of, await_addresses, client, serve};
use crate::support::probe::{self, IMAGE, Place};

#[test]
fn containers_attach_on_any_node() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 1);
    let manager = &cluster[0];
    let worker = &cluster[1];
    let flags =
        "--subnet 10.9.0.0/24 --gateway 10.9.0.254 --ip-range 10.9.0.0/28 --aux-address a=10.9.0.1";
    let id =
        manager.docker_line(&format!("network create -d overlay --attachable {flags} net")).ok();
    let first = client(manager, "first", "--network net");
    assert_eq!(address_of(manager, "first", "net"), Ipv4Addr::new(10, 9, 0, 2));

    // The worker knows neither the name nor the ID.
    assert!(!worker.docker_line("network ls").ok().contains("net "));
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

    worker.docker_line("restart -t 0 second").ok();
    assert_eq!(first.await_answer((fixed, 80)).host, "second");
    worker.docker_line("rename second renamed").ok();
    assert_eq!(await_addresses(&first, "renamed", 1), [fixed]);

    let third = client(worker, "third", "");
    worker.docker_line("network connect --alias two net third").ok();
    await_addresses(&first, "two", 2);
    let own = IpAddr::from(address_of(worker, "third", "net"));
    let to = await_addresses(&third, "first", 1)[0];
    assert_eq!(third.await_answer((to, 80)).client.ip().to_canonical(), own);
    // Without its bridge, it leaves through the gateway bridge.
    worker.docker_line("network disconnect bridge third").ok();
    assert_eq!(third.await_answer((worker.host().address(), 81)).host, "second");
    worker.docker_line("network disconnect net third").ok();
    assert_eq!(worker.docker_line("exec third ls /sys/class/net").ok(), "lo");
    await_addresses(&first, "two", 1);

    assert!(manager.docker_line("network rm net").refused().contains("is in use by task"));
    worker.docker_line("stop -t 0 renamed").ok();
    manager.docker_line("rm -f first").ok();
    await_output(manager, &["network", "rm", "net"], |text| text == "net");
    await_output(worker, &["network", "ls"], |text| !text.contains("overlay"));
    assert!(worker.docker_line("start renamed").refused().contains("network net not found"));
}

#[test]
fn refuses_what_the_managers_do_not_allow() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 1);
    let manager = &cluster[0];
    let worker = &cluster[1];
    manager.docker_line("network create -d overlay closed").ok();
    manager.docker_line("network create -d overlay --attachable --ipv6 --subnet 10.9.0.0/24 --subnet fd09::/64 open").ok();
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
            let refusal = node.docker_line(&format!("run --rm {flags} {IMAGE} true")).refused();
            assert!(refusal.contains(message), "{flags}: {refusal}");
        }
    }
    manager.docker_line(&format!("create --name stopped {IMAGE}")).ok();
    assert!(manager.docker_line("network connect missing stopped").refused().contains("not found"));
    assert!(
        manager.docker_line("network connect open holder").refused().contains("already exists")
    );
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
    cluster[0].docker_line("network create -d overlay --attachable net").ok();
    client(&cluster[1], "member", "--network net");
    cluster[1].docker_line("swarm leave").ok();
    assert_eq!(cluster[1].docker_line("exec member ls /sys/class/net").ok(), "lo");
    await_output(&cluster[0], &["network", "rm", "net"], |text| text == "net");
}

#[test]
fn the_gateway_bridge_keeps_its_subnet_and_overlaps_with_no_network() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 0);
    let node = &cluster[0];
    node.docker_line("network create --subnet 172.30.0.0/16 docker_gwbridge").ok();
    node.docker_line("network prune -f").ok();
    node.docker_line("network create -d overlay --attachable net").ok();
    let routes = node.docker_line(&format!("run --rm --network net {IMAGE} ip route")).ok();
    assert!(routes.contains("default via 172.30.0.1"), "{routes}");
    node.docker_line("network create -d overlay --attachable --subnet 172.30.5.0/24 same").ok();
    let refusal = node.docker_line(&format!("run --rm --network same {IMAGE} true")).refused();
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
    let archive = lab.directory().join("probe.tar");
    std::fs::write(&archive, probe::image_tar()).expect("written");
    node.docker_line(&format!("load --input {}", archive.display())).ok();
    let address = node.host().address();
    node.docker_line(&format!("swarm init --advertise-addr {address} --default-addr-pool {pool}"))
        .ok();
    node.docker_line("network create local").ok();
    for name in ["one", "two", "three", "four"] {
        node.docker_line(&format!("network create -d overlay --attachable {name}")).ok();
        node.docker_line(&format!("run --rm --network {name} {IMAGE} true")).ok();
    }
}

#[test]
fn the_name_of_an_overlay_network_wins_over_the_short_id_of_a_bridge() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 0);
    let node = &cluster[0];
    let id = node.docker_line("network create local").ok();
    let networks_of = |container| {
        let format = "{{range $name, $_ := .NetworkSettings.Networks}}{{$name}} {{end}}";
        node.inspect(container, format)
    };
    let first = &id[..4];
    let second = &id[..5];
    let unused = &id[..6];
    for name in [first, second] {
        node.docker_line(&format!("network create -d overlay --attachable {name}")).ok();
    }
    client(node, "one", &format!("--network {first}"));
    node.docker_line(&format!("network connect {second} one")).ok();
    assert_eq!(networks_of("one"), format!("{first} {second}"));

    client(node, "two", &format!("--network {unused}"));
    assert_eq!(networks_of("two"), "local");
    node.docker_line(&format!("network connect {unused} one")).ok();
    assert_eq!(networks_of("one"), format!("{first} {second} local"));
}
