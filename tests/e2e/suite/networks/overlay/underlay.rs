//! Overlay networks on different kinds of hosts: IPv6, other MTUs, several addresses, encryption, missing features.

use std::net::{IpAddr, Ipv6Addr, UdpSocket};
use std::time::Duration;

use swarm_e2e::{PATIENCE, await_output, await_running, can_run};
use swarm_testkit::{Cluster, Daemon, Engine, Host, Output, require_command, wait_until};

use super::{address_of, await_addresses, client, seen_by, serve};
use crate::networks::bridges::{dig, pid};
use crate::support::probe::{self, Place};

fn ipv6_of(host: &Host) -> Ipv6Addr {
    Ipv6Addr::new(0xfd77, 0, 0, 0, 0, 0, 0, host.address().octets()[3].into())
}

/// Gives a host IPv6, and an MTU at both ends of its cable.
fn prepare(cluster: &Cluster, host: &Host, mtu: u32) {
    host.shell(&format!(
        "ip link set eth0 mtu {mtu}; ip addr add {}/64 dev eth0 nodad",
        ipv6_of(host)
    ))
    .ok();
    let switch = cluster.lab().directory().join("switch");
    let port = host.address().octets()[3];
    let script = format!("nsenter --net={} ip link set port{port} mtu {mtu}", switch.display());
    Output::of(std::process::Command::new("sh").args(["-c", &script])).ok();
}

/// Makes a swarm of two daemons, each with its own flags.
fn form(cluster: &Cluster, init: &str, join: &str) {
    let address = cluster[0].host().address();
    cluster[0].docker_line(&format!("swarm init --advertise-addr {address} {init}")).ok();
    let token = cluster[0].docker_line("swarm join-token -q worker").ok();
    cluster[1].docker_line(&format!("swarm join {join} --token {token} {address}")).ok();
    cluster.load(&probe::image_tar());
}

/// Sends more than fits into a packet in both directions, over TCP and UDP.
#[track_caller]
fn carries_large_messages(from: &Place, to: IpAddr, port: u16) {
    from.await_answer((to, port));
    let connection = from.connect((to, port)).expect("a connection");
    assert_eq!(connection.ask(1 << 20).expect("an answer").size, 1 << 20);
    connection.download(1 << 20).expect("a download");
    // The first datagram may only teach its sender the path's MTU.
    let socket = from.with_timeout(Duration::from_secs(1)).udp((to, port)).expect("a socket");
    wait_until(PATIENCE, "a large datagram", || socket.ask(20_000).ok());
    wait_until(PATIENCE, "a large answer", || socket.download(20_000).ok());
}

fn dual_stack(underlay_mtu: u32, over_ipv6: bool, options: &str, expected_mtu: u32) {
    if !(can_run() && require_command("dig")) {
        return;
    }
    let cluster = Cluster::start(2);
    let manager = &cluster[0];
    let outside = cluster.lab().host("outside");
    for host in [manager.host(), cluster[1].host(), &outside] {
        prepare(&cluster, host, underlay_mtu);
    }
    let flag = |node: &Daemon| {
        if over_ipv6 { format!("--data-path-addr {}", ipv6_of(node.host())) } else { String::new() }
    };
    form(&cluster, &flag(manager), &flag(&cluster[1]));
    manager.docker_given(&["network", "rm", "ingress"], "y\n").ok();
    manager
        .docker_line(&format!("network create -d overlay --ipv6 {options} --ingress ingress"))
        .ok();
    manager
        .docker_line(&format!("network create -d overlay --ipv6 {options} --attachable net"))
        .ok();
    serve(
        manager,
        "web",
        1,
        "--network net -p 8080:80 -p 8080:80/udp --constraint node.role==worker",
    );
    let caller = client(manager, "caller", "--network net");
    let mtu = manager.docker_line("exec caller cat /sys/class/net/eth0/mtu").ok();
    assert_eq!(mtu, expected_mtu.to_string());

    for name in ["tasks.web", "web"] {
        let ipv4 = await_addresses(&caller, name, 1)[0];
        let ipv6 = dig(manager.host(), &pid(manager, "caller"), &format!("{name} AAAA"));
        let ipv6: Ipv6Addr = ipv6.parse().expect("an address");
        assert_eq!(ipv6.octets()[12..], ipv4.octets());
        for to in [ipv4.into(), ipv6.into()] {
            carries_large_messages(&caller, to, 80);
        }
    }
    let from = Place::host(&outside);
    for host in cluster.daemons().iter().map(Engine::host) {
        assert_eq!(seen_by(&from, ipv6_of(host), 8080), [ipv6_of(&outside); 2]);
        for to in [host.address().into(), ipv6_of(host).into()] {
            carries_large_messages(&from, to, 8080);
        }
    }
}

#[test]
fn on_the_narrowest_underlay() {
    dual_stack(1280, false, "", 1280);
}

#[test]
fn on_ipv6_with_jumbo_frames() {
    dual_stack(9000, true, "", 8930);
}

#[test]
fn encrypted_with_a_chosen_mtu() {
    dual_stack(1500, false, "--opt encrypted --opt com.docker.network.driver.mtu=1400", 1290);
}

/// The outer source is the data path's address (moby#53004), and only networks without encryption use VXLAN's port.
#[test]
fn tunnels_use_their_address_and_port() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::start(2);
    let manager = &cluster[0];
    let worker = &cluster[1];
    worker.host().shell("ip addr add 10.77.0.102/24 dev eth0").ok();
    form(&cluster, "--data-path-port 7789", "--data-path-addr 10.77.0.102");
    let drop = |node: &Daemon, packets: &str| {
        let chain =
            "add table ip test; add chain ip test in { type filter hook input priority 0; }";
        node.host().shell(&format!("nft '{chain}; add rule ip test in {packets} drop'")).ok();
    };
    drop(manager, "ip saddr != 10.77.0.102 udp dport 7789");
    let [plain, secret] = [("plain", ""), ("secret", "--opt encrypted")].map(|(name, flags)| {
        manager.docker_line(&format!("network create -d overlay --attachable {flags} {name}")).ok();
        client(worker, name, &format!("--network {name}"));
        let from = client(manager, &format!("to-{name}"), &format!("--network {name}"));
        let to = address_of(worker, name, name);
        from.await_answer((to, 80));
        let from = from.with_timeout(Duration::from_secs(2));
        move || from.ask((to, 80)).is_ok()
    });
    drop(worker, "udp dport 7789");
    assert!(!plain() && secret());
    drop(worker, "udp dport 7790");
    assert!(!secret());
}

#[test]
fn a_node_that_returns_to_an_encrypted_network_gets_the_first_packet() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 1);
    let manager = &cluster[0];
    let worker = &cluster[1];
    manager.docker_line("network create -d overlay --attachable --opt encrypted net").ok();
    client(manager, "caller", "--network net");
    for name in ["first", "second"] {
        let to = await_addresses(&client(worker, name, "--network net"), name, 1);
        assert_eq!(await_addresses(&Place::container(manager, "caller"), name, 1), to);
        manager.docker_line(&format!("exec caller ping -c 3 -i 0.1 -W 10 {name}")).ok();
        worker.docker_line(&format!("rm -f {name}")).ok();
        await_output(worker, &["network", "ls"], |text| !text.contains("overlay"));
    }
}

#[test]
fn a_node_says_what_it_lacks_and_gets_no_such_task() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::start(2);
    let manager = &cluster[0];
    let worker = &cluster[1];
    worker.host().shell("mount -t tmpfs none /dev/net").ok();
    form(&cluster, "", "");
    await_output(worker, &["info"], |text| {
        text.contains("WARNING: encrypted overlay networks do not work on this node")
    });
    assert!(!manager.docker(&["info"]).stderr.contains("overlay"));
    manager.docker_line("network create -d overlay plain").ok();
    manager.docker_line("network create -d overlay --opt encrypted secret").ok();
    serve(manager, "web", 1, "--network plain --constraint node.role==worker");
    manager.docker_line("service update -d --network-add secret web").ok();
    await_output(manager, &["service", "ps", "--no-trunc", "web"], |text| {
        text.contains("encrypted networks not available on 1 node") && text.contains("/dev/net/tun")
    });
}

#[test]
fn a_port_that_another_program_has_is_named() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 0);
    let node = &cluster[0];
    let socket = node.host().in_network(|| UdpSocket::bind("0.0.0.0:4789")).expect("a free port");
    node.docker_line("network create -d overlay net").ok();
    let flags = "-d --no-resolve-image --name web --network net";
    node.docker_line(&format!("service create {flags} {} probe", probe::IMAGE)).ok();
    await_output(node, &["service", "ps", "--no-trunc", "web"], |text| {
        text.contains("another program uses UDP port 4789")
    });
    drop(socket);
    await_running(node, "web", 1);
}

#[test]
fn a_node_routes_the_tunnels_between_other_nodes() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 2);
    let [hub, near, far] = [0, 1, 2].map(|node| &cluster[node]);
    hub.host()
        .strict_shell(
            "sysctl -qw net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.eth0.send_redirects=0
             sysctl -qw net.ipv4.ip_forward=1
             nft add chain ip filter FORWARD '{ policy accept; }' || true",
        )
        .ok();
    for (from, to) in [(near, far), (far, near)] {
        let route = format!("{} via {}", to.host().address(), hub.host().address());
        from.host().shell(&format!("ip route add {route}")).ok();
    }
    for network in ["front", "back"] {
        hub.docker_line(&format!("network create -d overlay --attachable {network}")).ok();
    }
    // The hub accepts VXLAN from one of the two.
    client(far, "web", "--network front");
    client(hub, "proxy", "--network front")
        .await_answer((super::address_of(far, "web", "front"), 80));
    client(far, "db", "--network back");
    client(near, "app", "--network back").await_answer((super::address_of(far, "db", "back"), 80));
}
