//! A router tracks connections only once its network has a virtual IP.

use swarm_e2e::{PATIENCE, allow_slow_restarts, assert_networks_agree, can_run};
use swarm_network::netns;
use swarm_testkit::{Daemon, Engine, wait_until};

use super::{await_addresses, client, serve};
use crate::support::probe::swarm;

/// Reads a file of `/proc` in a node's router of the network `net`.
fn read_in_router(node: &Daemon, path: &str) -> String {
    let id = node.docker_line("network inspect --format {{.Id}} net").ok();
    let directory = node.host().directory().display();
    let router = format!("/proc/{}/root{directory}/exec/routers/{id}/netns", node.pid());
    netns::run_in(router, || std::fs::read_to_string(path)).expect("the router").expect("a file")
}

fn tracked(node: &Daemon) -> usize {
    let count = read_in_router(node, "/proc/sys/net/netfilter/nf_conntrack_count");
    count.trim().parse().expect("a number")
}

/// The counter `ForwDatagrams`.
fn routed(node: &Daemon) -> usize {
    let counters = read_in_router(node, "/proc/thread-self/net/snmp");
    let counter = counters.lines().nth(1).and_then(|ip| ip.split(' ').nth(6));
    counter.expect("a counter").parse().expect("a number")
}

#[test]
fn the_first_virtual_ip_turns_tracking_on_and_breaks_no_connection() {
    if !can_run() {
        return;
    }
    let mut cluster = swarm(1, 1);
    allow_slow_restarts(&cluster[0]);
    cluster[0].docker_line("network create --driver overlay --attachable net").ok();
    let remote = "--network net --constraint node.role==worker";
    serve(&cluster[0], "direct", 1, &format!("{remote} --endpoint-mode dnsrr"));
    let from = client(&cluster[0], "client", "--network net");
    let task = (await_addresses(&from, "direct", 1)[0], 80);
    from.await_answer(task);
    let direct = from.connect(task).expect("a connection");
    let before = routed(&cluster[0]);
    for _ in 0..100 {
        direct.ask(1).expect("an answer");
    }
    assert!((100..200).contains(&(routed(&cluster[0]) - before)), "only the requests are routed");
    assert_eq!(tracked(&cluster[0]), 0);

    // The task ignores this signal, and so outlasts its service.
    serve(
        &cluster[0],
        "balanced",
        1,
        &format!("{remote} --stop-signal WINCH --stop-grace-period 5m"),
    );
    let virtual_ip = (await_addresses(&from, "balanced", 1)[0], 80);
    from.await_answer(virtual_ip);
    let balanced = from.connect(virtual_ip).expect("a connection");
    assert_ne!(tracked(&cluster[0]), 0);
    direct.download(1 << 20).expect("the older connection");

    cluster[0].docker_line("service rm balanced").ok();
    wait_until(PATIENCE, "the end of the name", || from.resolve("balanced").err());
    assert_eq!(cluster[0].stop(), 0);
    cluster[0].restart();
    assert_networks_agree(&cluster[0]);
    balanced.ask(1).expect("an answer after the restart");
    direct.ask(1).expect("an answer after the restart");
}
