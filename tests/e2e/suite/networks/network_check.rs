//! `swarm network check`: it is silent on a healthy cluster, and names and repairs damage that was done by hand.

use std::io::Read as _;
use std::net::TcpStream;
use std::time::Duration;

use swarm_e2e::{
    IMAGE, PATIENCE, assert_networks_agree, await_nodes, await_running, can_run, check_networks,
    single, swarm,
};
use swarm_testkit::{Cluster, Daemon, Engine, Output, wait_until};

/// Where a command does damage: in the router of a network, or on the host if the name is empty. Then the command, and
/// a part of the line that the check must print.
type Damage = (&'static str, &'static str, &'static str);

/// The damage of one round. Each node gets one list, whose entries do not hide each other.
const ROUNDS: [[&[Damage]; 3]; 3] = [
    [
        &[
            ("plain", "ip route flush dev tunnel", "network plain: the route to 10.1.0."),
            (
                "ingress",
                "nft flush chain inet swarm source",
                "inet swarm source is 0 and should be",
            ),
        ],
        &[
            ("plain", "ip -6 route flush dev tunnel proto static", "the route to fd00:1::"),
            ("secret", "nft flush table inet swarm", "secret: the table inet swarm has no rules"),
            ("", "ip link delete swarm_ingress", "the link swarm_ingress is missing"),
        ],
        &[
            ("plain", "nft flush ruleset", "network plain: the table inet swarm is missing"),
            ("secret", "ip link delete tunnel", "network secret: the link tunnel is missing"),
            ("ingress", "ip link delete tunnel", "network ingress: the link tunnel is missing"),
        ],
    ],
    [
        &[
            ("plain", "ip link set tunnel down", "network plain: the link tunnel is down"),
            ("secret", "nft insert rule inet swarm forward drop", "chain inet swarm forward is"),
            ("ingress", "nft delete table netdev swarm", "the table netdev swarm is missing"),
        ],
        &[
            ("plain", "ip neigh flush dev tunnel nud permanent", "on tunnel is missing"),
            ("secret", "ip address flush dev lo scope global", "address 10.2.0.1 is missing"),
            ("ingress", "ip rule delete table 2", "the IPv4 rule for routing table 2 is missing"),
            ("", "nft flush set inet swarm-ingress ports", "of ports is missing"),
        ],
        &[
            ("plain", "nft add element inet swarm sizes4 { 10.1.0.99 : 0 }", "should not exist"),
            ("secret", "ip link set tunnel mtu 1000", "the MTU of tunnel is 1000"),
            ("ingress", "ip link delete return0", "the link return0 is missing"),
            ("", "nft flush chain inet swarm-ingress publish", "swarm-ingress publish is 0"),
        ],
    ],
    [
        &[
            (
                "plain",
                "ip link set $(ip -o link show type veth | grep -om1 'v[0-9a-f]*@' | tr -d @) down",
                "network plain: container ",
            ),
            // In a round that cuts a tunnel, the node would repair this when it suspends a backend.
            ("secret", "nft flush map inet swarm backends4", "of backends4 is missing"),
            ("ingress", "ip route delete default", "default route of table 254 is missing"),
        ],
        &[
            ("plain", "sysctl -w net.ipv4.ip_forward=0", "the router does not forward IPv4"),
            ("", "ip address flush dev swarm_ingress", "swarm_ingress does not lead from"),
        ],
        &[
            ("ingress", "nft flush ruleset", "network ingress: the table inet swarm is missing"),
            ("", "ip route delete 172.16.0.0", "does not lead from 169.254.254.1 to 172.16.0.0"),
        ],
    ],
];

#[test]
fn damage_is_named_and_repaired() {
    if !can_run() {
        return;
    }
    let cluster = swarm(3);
    deploy(&cluster[0]);
    let output = check_networks(&cluster[0], &[]).ok();
    assert_eq!(output, "Nodes that agree with the managers: 3 of 3.");
    assert_traffic_flows(&cluster);
    for round in ROUNDS {
        let each = || {
            cluster
                .daemons()
                .iter()
                .zip(round)
                .flat_map(|(daemon, list)| list.iter().map(move |damage| (daemon, damage)))
        };
        each().for_each(|(daemon, (network, command, _))| run_in(daemon, network, command));
        // The repair finds the same, so the plain check has changed nothing.
        for (flags, status, kind) in [(&[][..], 1, "network"), (&["--repair"], 0, "repaired")] {
            let output = check_networks(&cluster[0], flags);
            assert_eq!(output.status, status, "{output}");
            for (daemon, (_, command, expect)) in each() {
                let start = format!("{}: {kind}", daemon.host().name());
                let mut lines = output.stdout.lines();
                let is_named = lines.any(|line| line.starts_with(&start) && line.contains(expect));
                assert!(is_named, "{start}: {command}: {output}");
            }
        }
        assert_networks_agree(&cluster[0]);
        assert_traffic_flows(&cluster);
    }
}

#[test]
fn changes_in_flight_are_no_differences() {
    if !can_run() {
        return;
    }
    let cluster = swarm(2);
    let manager = &cluster[0];
    manager.docker_line("network create -d overlay plain").ok();
    let flags = "--replicas 4 --network plain -p 8080:80 --restart-delay 100ms";
    manager.docker_line(&format!("service create -d --name brief {flags} {IMAGE} sleep 1")).ok();
    for replicas in [1, 6, 0, 3, 5, 2] {
        manager.docker_line(&format!("service scale -d brief={replicas}")).ok();
        assert_networks_agree(manager);
        assert_networks_agree(manager);
    }
}

#[test]
fn any_manager_checks_and_names_nodes_that_are_down() {
    if !can_run() {
        return;
    }
    let error = check_networks(&single()[0], &[]).refused();
    assert!(error.contains("Use \"docker swarm init\""), "{error}");
    let mut cluster = Cluster::swarm_of(2, 1);
    let error = check_networks(&cluster[2], &["--repair"]).refused();
    assert!(error.contains("Please run this command on a manager node"), "{error}");
    assert_networks_agree(&cluster[1]);

    cluster[2].kill_machine();
    await_nodes(&cluster[0], &["node1: Ready Leader", "node2: Ready Reachable", "node3: Down"]);
    let output = check_networks(&cluster[1], &[]);
    let expect = "node3: not checked: the node is down\n\
                  Nodes that agree with the managers: 2 of 3, 1 not checked.";
    assert_eq!((output.status, output.stdout.as_str()), (1, expect));
}

/// Runs `web` and `rr` on every node. Each task answers on port 80 with the name of its node.
fn deploy(manager: &Daemon) {
    manager
        .docker_line(
            "network create -d overlay --subnet 10.1.0.0/24 --ipv6 --subnet fd00:1::/64 plain",
        )
        .ok();
    manager
        .docker_line("network create -d overlay --subnet 10.2.0.0/24 --opt encrypted secret")
        .ok();
    for (name, flags) in [("web", "-p 8080:80 -p 8080:80/udp"), ("rr", "--endpoint-mode dnsrr")] {
        let flags = format!("{flags} --mode global --hostname {{{{.Node.Hostname}}}}");
        let networks = format!(
            "--network name=plain,alias={name}-plain --network name=secret,alias={name}-secret"
        );
        let server = "nc -ll -p 80 -e hostname";
        manager
            .docker_line(&format!(
                "service create -d --name {name} {flags} {networks} {IMAGE} {server}"
            ))
            .ok();
        await_running(manager, name, 3);
    }
}

/// From each node, all tasks answer through the published port and through both virtual IPs.
fn assert_traffic_flows(cluster: &Cluster) {
    for daemon in cluster.daemons() {
        // The random ID in the name of another task may contain "rr".
        let client = daemon.docker_line("ps -q -f name=^rr\\.").ok();
        let published = || {
            let address = (daemon.host().address(), 8080).into();
            let mut stream = TcpStream::connect_timeout(&address, Duration::from_secs(5)).ok()?;
            stream.set_read_timeout(Some(PATIENCE)).ok()?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer).ok().map(|_| answer)
        };
        await_all_nodes("the published port", || {
            daemon.host().in_network(published).expect("an answer")
        });
        for name in ["web-plain", "web-secret"] {
            let script = format!("for i in 1 2 3 4 5 6 7 8 9; do nc -w 5 {name} 80 || exit; done");
            await_all_nodes(name, || daemon.docker(&["exec", &client, "sh", "-c", &script]).ok());
        }
    }
}

fn await_all_nodes(what: &str, ask: impl Fn() -> String) {
    let mut answers = String::new();
    wait_until(PATIENCE, &format!("answers from all nodes through {what}"), || {
        answers += &ask();
        ["node1", "node2", "node3"].iter().all(|name| answers.contains(name)).then_some(())
    });
}

fn run_in(daemon: &Daemon, network: &str, line: &str) {
    let mut command = daemon.host().command("nsenter");
    if !network.is_empty() {
        let id = daemon.docker_line(&format!("network inspect -f {{{{.Id}}}} {network}")).ok();
        let path = daemon.host().directory().join("exec/routers").join(id).join("netns");
        command.arg(format!("--net={}", path.display()));
    }
    Output::of(command.args(["sh", "-c", line])).ok();
}
