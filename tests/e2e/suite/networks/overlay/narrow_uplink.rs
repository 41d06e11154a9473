//! Large transfers between containers and the outside, through an uplink with a small MTU that drops ICMP.

use std::net::IpAddr;

use swarm_e2e::can_run;
use swarm_testkit::Engine;

use super::ipv6::{add_ipv6, serve_outside};
use super::{client, serve, task_on};
use crate::support::probe::{self, IMAGE, Place};

const BYTES: usize = 200_000;

#[test]
fn segments_fit_the_uplink() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 0);
    let node = &cluster[0];
    let outside = cluster.lab().host("outside");
    let [node_v6, outside_v6] = [node.host(), &outside].map(add_ipv6);
    serve_outside(&outside);
    serve(node, "web", 1, "-p 8080:80 -p mode=host,published=7000,target=80");
    let task = Place::container(node, &task_on(node, "web"));
    let container = client(node, "plain", "-p 7001:80");
    let transfer = |from: &Place, to: IpAddr, port| {
        from.await_answer((to, port));
        let connection = from.connect((to, port)).expect("a connection");
        connection.download(BYTES).unwrap_or_else(|error| panic!("from {to}, {port}: {error}"));
        connection.ask(BYTES).unwrap_or_else(|error| panic!("to {to}, {port}: {error}"));
    };
    // A veth passes segments of any size if the sender leaves their division to it.
    let (mtu, port) = (1280, node.host().address().octets()[3]);
    let switch = cluster.lab().directory().join("switch");
    let narrow = format!(
        "ip link set eth0 mtu {mtu}; nsenter --net={} ip link set port{port} mtu {mtu} gso_max_segs 1",
        switch.display()
    );
    node.host().strict_shell(&narrow).ok();
    let drop_errors = "nft 'add table inet errors; add chain inet errors in { type filter hook input priority 0; }
        add rule inet errors in icmp type destination-unreachable drop; add rule inet errors in icmpv6 type packet-too-big drop'";
    outside.shell(drop_errors).ok();

    transfer(&task, outside.address().into(), 80);
    transfer(&task, outside_v6.into(), 80);
    transfer(&container, outside.address().into(), 80);
    for port in [8080, 7000, 7001] {
        for address in [node.host().address().into(), node_v6.into()] {
            transfer(&Place::host(&outside), address, port);
        }
    }
    let download = format!("echo send {BYTES} | timeout 10 nc {} 80 | wc -c", outside.address());
    let dockerfile = format!("FROM {IMAGE}\nRUN [ $({download}) = {BYTES} ]\n");
    node.docker_given(&["build", "-"], &dockerfile).ok();
}
