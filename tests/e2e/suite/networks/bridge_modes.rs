//! Bridge networks without IPv4, NAT or packet rules, and the default route for IPv6.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use swarm_e2e::can_run;
use swarm_testkit::{Daemon, Engine, Host, Lab};

use crate::networks::bridges::{dig, pid};
use crate::support::probe::{self, IMAGE, Place};

const OPTION: &str = "--opt com.docker.network.bridge";

/// A daemon, and a neighbour that routes 10.50.0.0/16 and fd50::/16 through it.
fn site(flags: &[&str]) -> (Daemon, Host) {
    let lab = Lab::new();
    let daemon = Daemon::start(lab.host("node"), flags);
    let archive = daemon.host().directory().join("probe.tar");
    std::fs::write(&archive, probe::image_tar()).expect("the image");
    daemon.docker_line(&format!("load --input {}", archive.display())).ok();
    let neighbour = lab.host("neighbour");
    daemon.host().shell("ip address add fd99::1/64 dev eth0 nodad").ok();
    let routes = format!(
        "ip address add fd99::2/64 dev eth0 nodad && ip route add fd50::/16 via fd99::1 && \
         ip route add 10.50.0.0/16 via {}",
        daemon.host().address()
    );
    neighbour.shell(&routes).ok();
    (daemon, neighbour)
}

/// Starts a container that listens on the ports 80 and 81.
fn serve(daemon: &Daemon, name: &str, flags: &str) {
    let command = "probe --tcp 80 --tcp 81 --udp 80";
    daemon.docker_line(&format!("run -d --name {name} {flags} {IMAGE} {command}")).ok();
}

fn at(address: &str, port: u16) -> SocketAddr {
    SocketAddr::new(address.parse().expect("an address"), port)
}

fn is_closed(from: &Place, to: SocketAddr) -> bool {
    from.with_timeout(Duration::from_millis(300)).ask(to).is_err()
}

/// Runs a command in a container's network namespace.
fn inside(daemon: &Daemon, container: &str, command: &str) -> String {
    daemon.host().shell(&format!("nsenter -n -t {} {command}", pid(daemon, container))).ok()
}

#[test]
fn the_gateway_mode_decides_what_a_neighbour_reaches() {
    if !can_run() {
        return;
    }
    let (mut daemon, neighbour) = site(&[]);
    let neighbour = Place::host(&neighbour);
    let both =
        |mode| format!("{OPTION}.gateway_mode_ipv4={mode} {OPTION}.gateway_mode_ipv6={mode}");
    let networks = [
        (both("routed"), [true, false]),
        (both("nat-unprotected"), [true, true]),
        (format!("{OPTION}.trusted_host_interfaces=eth0"), [true, false]),
        (format!("{OPTION}.trusted_host_interfaces=eth7"), [false, false]),
    ];
    for (number, (options, _)) in networks.iter().enumerate() {
        let subnets = format!("--subnet 10.50.{number}.0/24 --ipv6 --subnet fd50:{number}::/64");
        daemon.docker_line(&format!("network create {subnets} {options} net{number}")).ok();
        serve(
            &daemon,
            &format!("web{number}"),
            &format!("--network net{number} -p 808{number}:80"),
        );
    }
    daemon.kill();
    daemon.restart();
    for (number, (options, are_open)) in networks.iter().enumerate() {
        for address in [format!("10.50.{number}.2"), format!("fd50:{number}::2")] {
            for (port, is_open) in [80, 81].into_iter().zip(are_open) {
                if *is_open {
                    neighbour.await_answer(at(&address, port));
                } else {
                    assert!(
                        is_closed(&neighbour, at(&address, port)),
                        "{options}: {address} {port}"
                    );
                }
            }
        }
    }
    // Only the routed network is open to the containers of the others.
    let other = Place::container(&daemon, "web3");
    other.await_answer(at("10.50.0.2", 80));
    for address in ["10.50.1.2", "fd50:1::2"] {
        assert!(
            is_closed(&other, at(address, 80)) && is_closed(&other, at(address, 81)),
            "{address}"
        );
    }
    let ports = daemon.inspect("web0", "{{.NetworkSettings.Ports}}");
    assert_eq!(ports, "map[80/tcp:[{0.0.0.0 } {:: }]]");
    assert!(is_closed(&neighbour, (daemon.host().address(), 8080).into()));
    let rules = daemon.host().shell("nft list ruleset").ok();
    assert!(
        !rules.contains("10.50.0.0/24 oifname !=") && rules.contains("10.50.1.0/24 oifname !=")
    );
    daemon.docker_line("rm --force web0").ok();
    serve(&daemon, "closed", "--network net0");
    Place::host(daemon.host()).await_answer(at("10.50.0.2", 80));
    assert!(is_closed(&neighbour, at("10.50.0.2", 80)));
}

#[test]
fn an_isolated_network_has_no_gateway_and_may_have_just_two_addresses() {
    if !can_run() {
        return;
    }
    let (daemon, _neighbour) = site(&[]);
    let create = format!(
        "network create --subnet 10.50.0.0/31 {OPTION}.name=pair {OPTION}.gateway_mode_ipv4=isolated"
    );
    assert!(
        daemon.docker_line(&format!("{create} pair")).refused().contains("an internal network")
    );
    daemon.docker_line(&format!("{create} --internal pair")).ok();
    serve(&daemon, "one", "--network pair");
    serve(&daemon, "two", "--network pair");
    Place::container(&daemon, "two").await_answer(at("10.50.0.0", 80));
    assert_eq!(daemon.host().shell("ip -4 address show dev pair").ok(), "");
}

#[test]
fn a_container_may_have_only_ipv6_or_none_and_chooses_its_route() {
    if !can_run() {
        return;
    }
    let (mut daemon, neighbour) = site(&[]);
    let only_v6 = "network create --opt com.docker.network.enable_ipv4=false";
    assert!(daemon.docker_line(&format!("{only_v6} none6")).refused().contains("IPv4 or IPv6"));
    daemon.docker_line(&format!("{only_v6} --ipv6 --subnet fd50:1::/64 six")).ok();
    daemon
        .docker_line("network create --ipv6 --subnet fd50:2::/64 --subnet 10.50.2.0/24 both")
        .ok();
    serve(&daemon, "web", "--network six -p 8080:80 -p 8080:80/udp");
    daemon.kill();
    daemon.restart();
    assert_eq!(inside(&daemon, "web", "ip -4 address show dev eth0"), "");
    assert_eq!(dig(daemon.host(), &pid(&daemon, "web"), "web AAAA web A"), "fd50:1::2");
    assert_eq!(daemon.docker_line("port web 80/tcp").ok(), "[::]:8080");
    let neighbour = Place::host(&neighbour);
    neighbour.await_answer(at("fd99::1", 8080));
    neighbour.udp(at("fd99::1", 8080)).and_then(|socket| socket.ask(1)).expect("an answer");

    let route = |expect: &str| {
        let routes = inside(&daemon, "web", "ip -6 route show default");
        assert!(routes.lines().count() == 1 && routes.contains(expect), "{routes}");
    };
    route("via fd50:1::1");
    let connect = br#"{"Container":"web","EndpointConfig":{"GwPriority":-1}}"#;
    assert_eq!(swarm_e2e::request(&daemon, "POST", "/networks/both/connect", connect).0, 200);
    route("via fd50:1::1");
    neighbour.await_answer((daemon.host().address(), 8080));
    daemon.docker_line("network disconnect six web").ok();
    route("via fd50:2::1");

    serve(&daemon, "old", "--network both --sysctl net.ipv6.conf.all.disable_ipv6=1");
    assert_eq!(dig(daemon.host(), &pid(&daemon, "web"), "old AAAA old A"), "10.50.2.3");
    let hosts = daemon.docker_line("inspect --format {{.HostsPath}} old").ok();
    assert!(!daemon.host().shell(&format!("cat {hosts}")).ok().contains("::"));
}

#[test]
fn without_packet_rules_the_proxy_serves_all_ports() {
    if !can_run() {
        return;
    }
    let (mut daemon, neighbour) = site(&["--iptables=false"]);
    daemon.docker_line("network create own").ok();
    serve(&daemon, "web", "--network own -p 8080:80 -p 8080:80/udp -p 127.0.0.1:8081:81");
    daemon.kill();
    daemon.restart();
    assert_eq!(daemon.host().shell("nft list ruleset").ok(), "");
    let neighbour = Place::host(&neighbour);
    let host = IpAddr::from(daemon.host().address());
    Place::host(daemon.host()).await_answer(at("127.0.0.1", 8081));
    neighbour.await_answer((host, 8080));
    neighbour.udp((host, 8080)).and_then(|socket| socket.ask(1)).expect("an answer");
    assert!(is_closed(&neighbour, (host, 8081).into()));
    // The host's own rules for incoming packets apply.
    daemon.host().drop_packets("tcp dport 8080 drop");
    assert!(is_closed(&neighbour, (host, 8080).into()));
}
