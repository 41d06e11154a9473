//! Containers that change their own addresses and routes: gateways, guests and VPN clients.

use std::net::{IpAddr, Ipv4Addr};
use std::process::Command;
use std::time::Duration;

use swarm_e2e::{PATIENCE, assert_networks_agree, can_run};
use swarm_testkit::{Daemon, Engine, Output, wait_until};

use super::{address_of, client, seen_by, serve, task_on};
use crate::networks::bridges::pid;
use crate::support::probe::{self, Place};

/// Runs a script with the host's programs in a container's network namespace.
#[track_caller]
fn inside(node: &Daemon, container: &str, script: &str) {
    let target = pid(node, container);
    Output::of(Command::new("nsenter").args(["--net", "--target", &target, "sh", "-ec", script]))
        .ok();
}

#[test]
fn a_container_is_the_gateway_of_others_and_has_a_second_address() {
    if !can_run() {
        return;
    }
    let mut cluster = probe::swarm(1, 1);
    let manager = &cluster[0];
    manager.docker_line("network create -d overlay --attachable --subnet 10.9.0.0/24 net").ok();
    manager.docker_line("network create -d overlay --attachable other").ok();
    client(manager, "gateway", "--network net --ip 10.9.0.50");
    client(manager, "stranger", "--network other");
    inside(
        manager,
        "gateway",
        "ip address add 10.8.0.1/32 dev lo; ip address add 10.9.0.200/24 dev eth0",
    );
    for (node, name) in [(manager, "near"), (&cluster[1], "far")] {
        let from = client(node, name, "--network net");
        inside(node, name, "ip route add 10.8.0.0/24 via 10.9.0.50");
        let answer = from.await_answer(([10, 8, 0, 1], 80));
        assert_eq!(
            (answer.host.as_str(), answer.client.ip()),
            ("gateway", address_of(node, name, "net").into())
        );
        from.connect(([10, 8, 0, 1], 80)).expect("a connection").ask(1 << 20).expect("an answer");
    }
    let near = Place::container(manager, "near");
    assert_eq!(near.await_answer(([10, 9, 0, 200], 80)).host, "gateway");
    inside(manager, "stranger", "ip route add 10.8.0.0/24 via 10.9.0.50 dev eth0 onlink");
    let stranger = Place::container(manager, "stranger").with_timeout(Duration::from_secs(1));
    stranger.ask(([10, 8, 0, 1], 80)).expect_err("another network");

    // The address of another container stays that container's.
    let far = address_of(&cluster[1], "far", "net");
    cluster[0].kill();
    cluster[0].restart();
    let manager = &cluster[0];
    inside(
        manager,
        "gateway",
        &format!("ip address add {far}/32 dev eth0; ip address add 10.9.0.201/24 dev eth0"),
    );
    assert_eq!(near.await_answer(([10, 9, 0, 201], 80)).host, "gateway");
    assert_eq!(near.await_answer((far, 80)).host, "far");
    manager.docker_line("rm -f gateway").ok();
    assert_networks_agree(manager);
}

#[test]
fn a_task_passes_an_ingress_port_on_to_a_guest() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 1);
    let worker = &cluster[1];
    serve(&cluster[0], "host", 1, "-p 8080:80 --constraint node.role==worker");
    let task = task_on(worker, "host");
    client(worker, "guest", "--network none");
    let script = format!(
        "ip link add outer type veth peer name inner netns {}
        ip address add 10.8.0.1/24 dev outer
        ip link set outer up
        sysctl -w net.ipv4.ip_forward=1 net.ipv4.conf.all.rp_filter=1
        nft 'add table ip own; add chain ip own in {{ type nat hook prerouting priority -100; }}'
        nft add rule ip own in tcp dport 80 dnat to 10.8.0.2",
        pid(worker, "guest")
    );
    inside(worker, &task, &script);
    inside(
        worker,
        "guest",
        "ip address add 10.8.0.2/24 dev inner; ip link set inner up; ip route add default via 10.8.0.1",
    );
    let outside = cluster.lab().host("outside");
    for node in cluster.daemons() {
        let answer = Place::host(&outside).await_answer((node.host().address(), 8080));
        assert_eq!((answer.host.as_str(), answer.client.ip()), ("guest", outside.address().into()));
    }
}

/// How VPN clients take over a namespace, and how they give it back. `vpn` is their interface.
const VPNS: [(&str, &str); 3] = [
    // OpenVPN
    ("ip route add 0.0.0.0/1 dev vpn; ip route add 128.0.0.0/1 dev vpn", ""),
    // wg-quick
    (
        "ip route add default dev vpn table 51820; ip rule add not fwmark 51820 table 51820
        ip rule add table main suppress_prefixlength 0",
        "ip rule delete pref 81; ip rule delete pref 82",
    ),
    // A client whose firewall allows only the local subnets beside the VPN.
    (
        "ip route replace default dev vpn table 101; ip rule add pref 101 table 101
        nft 'add table ip own; add chain ip own out { type filter hook output priority 0; policy drop; }'
        for subnet in $(ip route show scope link | cut -d ' ' -f 1); do
            ip rule add pref 99 to $subnet table main; nft add rule ip own out ip daddr $subnet accept
        done",
        "nft delete table ip own",
    ),
];

#[test]
fn a_task_with_a_vpn_answers_on_its_ingress_ports() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 1);
    let worker = &cluster[1];
    serve(&cluster[0], "web", 1, "-p 8080:80 -p 8080:80/udp --constraint node.role==worker");
    let task = task_on(worker, "web");
    let outside = cluster.lab().host("outside");
    let from = Place::host(&outside);
    let entry_point = cluster[0].host().address();
    let await_client = |client: Ipv4Addr| {
        let hasty = from.with_timeout(Duration::from_millis(500));
        wait_until(PATIENCE, &format!("the task to see {client}"), || {
            hasty
                .ask((entry_point, 8080))
                .ok()
                .filter(|answer| answer.client.ip().to_canonical() == client)
        });
        assert_eq!(seen_by(&from, entry_point, 8080), [IpAddr::from(client); 2]);
    };
    for (start, stop) in VPNS {
        inside(
            worker,
            &task,
            "ip tuntap add vpn mode tun; ip address add 10.8.0.2/24 dev vpn; ip link set vpn up",
        );
        await_client(outside.address());
        inside(worker, &task, start);
        await_client(Ipv4Addr::new(10, 255, 0, 1));
        inside(worker, &task, &format!("ip link delete vpn; {stop}"));
    }
    await_client(outside.address());
}
