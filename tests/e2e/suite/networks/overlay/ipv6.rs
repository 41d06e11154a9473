//! IPv6 without a setting: ports answer on it, and tasks and builds reach it, while the node stays a host on its link.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6, TcpListener};
use std::time::Duration;

use socket2::{Domain, Protocol, Socket, Type};
use swarm_e2e::{PATIENCE, can_run, run_in_container};
use swarm_testkit::{Cluster, Engine, Host, Lab, swarm_binary, wait_until};

use super::{client, seen_by, serve, task_on};
use crate::support::probe::{self, IMAGE, Place};

const HOST_LINK: Ipv4Addr = Ipv4Addr::new(169, 254, 254, 1);
/// An address behind the router.
const FAR: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 7, 0, 0, 0, 0, 1);
/// How long a test waits for what must not answer.
const SILENCE: Duration = Duration::from_millis(500);

/// Gives a host a global address.
pub(super) fn add_ipv6(host: &Host) -> Ipv6Addr {
    let address = Ipv6Addr::new(0x2001, 0xdb8, 6, 0, 0, 0, 0, host.address().octets()[3].into());
    host.shell(&format!("ip address add {address}/64 dev eth0 nodad")).ok();
    address
}

/// Starts the probe on a host, which ends it.
pub(super) fn serve_outside(host: &Host) {
    let probe = env!("CARGO_BIN_EXE_probe");
    host.shell(&format!("setsid {probe} --tcp 80 --udp 80 >/dev/null 2>&1 </dev/null &")).ok();
    Place::host(host).await_answer((Ipv4Addr::LOCALHOST, 80));
}

#[test]
fn ports_answer_on_ipv6_and_outlast_the_daemon() {
    if !can_run() {
        return;
    }
    let mut cluster = probe::swarm(1, 1);
    let outside = cluster.lab().host("outside");
    let [first, second, _] = [cluster[0].host(), cluster[1].host(), &outside].map(add_ipv6);
    let from = Place::host(&outside);
    let flags = "-d --no-resolve-image --name web --constraint node.role==manager \
                 -p 8080:80 -p 8080:80/udp -p mode=host,published=7000,target=80";
    let create = format!("service create {flags} {IMAGE} probe --ipv4 --tcp 80 --udp 80");
    cluster[0].docker_line(&create).ok();
    for node in [first, second] {
        assert_eq!(seen_by(&from, node, 8080), [HOST_LINK; 2]);
    }
    from.await_answer((first, 7000));
    let forwarding = "cat /proc/sys/net/ipv6/conf/all/forwarding";
    assert_eq!(cluster[1].host().shell(forwarding).ok(), "0");

    let relay = cluster[1].host().shell(&format!("pgrep -P {} swarm-relay", cluster[1].pid())).ok();
    let open = from.connect((second, 8080)).expect("a connection");
    cluster[1].kill();
    open.download(5 << 20).expect("a download");
    assert_eq!(seen_by(&from, second, 8080), [HOST_LINK; 2]);
    cluster[1].restart();
    cluster[0].docker_line("service update -d --publish-add 8081:80 web").ok();
    from.await_answer((second, 8081));

    cluster[1].host().shell(&format!("kill -KILL {relay}")).ok();
    from.await_answer((second, 8080));
    cluster[0].docker_line("service rm web").ok();
    let listen = || cluster[1].host().in_network(|| TcpListener::bind("[::]:8080"));
    wait_until(PATIENCE, "a free port", || listen().ok());
}

#[test]
fn the_proxy_sees_the_address_of_a_client_on_ipv6() {
    if !can_run() {
        return;
    }
    let cluster = swarm_e2e::swarm(1);
    let node = &cluster[0];
    let outside = cluster.lab().host("outside");
    let [address, own] = [node.host(), &outside].map(add_ipv6);
    let host = format!("unix://{}", node.socket().display());
    node.host().run(&swarm_binary().to_string_lossy(), &["proxy", "enable", "-H", &host]).ok();
    let server = r"cd /var/www; mkdir cgi-bin; printf '#!/bin/sh\necho; echo $HTTP_X_FORWARDED_FOR' >cgi-bin/who
        chmod +x cgi-bin/who; exec httpd -f -p 0.0.0.0:8080";
    let create = format!(
        "service create -d --no-resolve-image --name web --label swarm.http=shop.test \
         --label swarm.http.port=8080 --label swarm.http.tls=off {} sh -c",
        swarm_e2e::IMAGE
    );
    node.docker_line_with(&create, &[server]).ok();
    let curl =
        format!("curl -sm2 --noproxy '*' -H 'Host: shop.test' http://[{address}]/cgi-bin/who");
    let await_seen = |from: &Host, expect: IpAddr| {
        let is_seen = || from.shell(&curl).stdout == expect.to_string();
        wait_until(PATIENCE, &format!("the address {expect}"), || is_seen().then_some(()));
    };
    await_seen(&outside, own.into());
    await_seen(node.host(), HOST_LINK.into());
    node.docker_line("service update --quiet --force swarm-proxy").ok();
    await_seen(&outside, own.into());
}

/// Tells the link that this host is a router, or no longer is one.
fn advertise(router: &Host, lifetime_seconds: u16) {
    let index = router.shell("ip -o link show eth0 | cut -d: -f1").ok().parse().expect("an index");
    let (raw, icmp) = (Type::from(nix::libc::SOCK_RAW), Some(Protocol::ICMPV6));
    let socket = router.in_network(|| Socket::new(Domain::IPV6, raw, icmp)).expect("a socket");
    socket.set_multicast_hops_v6(255).expect("an option");
    let message = [&[134, 0, 0, 0, 64, 0][..], &lifetime_seconds.to_be_bytes(), &[0; 8]].concat();
    let all_nodes = SocketAddrV6::new(Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1), 0, 0, index);
    socket.send_to(&message, &SocketAddr::V6(all_nodes).into()).expect("an advertisement");
}

/// Advertises until the node follows.
fn await_default_route(router: &Host, node: &Host, is_wanted: bool) {
    wait_until(PATIENCE, "the node to follow its router", || {
        advertise(router, if is_wanted { 1800 } else { 0 });
        (node.shell("ip -6 route show default").ok().is_empty() != is_wanted).then_some(())
    });
}

/// A router with a server at [`FAR`], and a name server on IPv6 that calls that `far.test`.
fn start_router(lab: &Lab) -> (Host, Ipv6Addr) {
    let router = lab.host("router");
    let address = add_ipv6(&router);
    let script = format!(
        "sysctl -qw net.ipv6.conf.all.forwarding=1
         ip address add {FAR} dev eth0 nodad; ip address add fe80::1/64 dev eth0 nodad
         ip route add 2001:db8:6::/64 dev eth0 src {FAR} metric 1
         dnsmasq -C /dev/null --pid-file -R -h -z -a {address} --local=/test/ -A /far.test/{FAR}"
    );
    router.strict_shell(&script).ok();
    serve_outside(&router);
    (router, address)
}

#[test]
fn tasks_and_builds_reach_ipv6_and_the_node_stays_a_host() {
    if !can_run() {
        return;
    }
    let lab = Lab::new();
    let file = lab.directory().join("resolv.conf");
    let flags = ["--resolv-conf", &file.to_string_lossy()];
    let (router, name_server) = start_router(&lab);
    std::fs::write(&file, format!("nameserver {name_server}\n")).expect("write");
    let cluster = Cluster::swarm_in(lab, &swarm_binary(), 1, 0, &flags);
    cluster.load(&probe::image_tar());
    let node = &cluster[0];
    swarm_e2e::load_image(node);
    node.docker_line("network create -d overlay one").ok();
    node.docker_line("network create -d overlay two").ok();
    serve(node, "early", 1, "--network one -p mode=host,published=7000,target=80");
    let task = |service| Place::container(node, &task_on(node, service));
    let refused = task("early").ask((FAR, 80)).expect_err("no IPv6");
    assert_ne!(refused.kind(), ErrorKind::TimedOut);
    let state = "cat /proc/sys/net/ipv6/conf/all/forwarding; nft list tables ip6";
    assert_eq!(node.host().shell(state).ok(), "0");

    // The node gets IPv6 while a task runs.
    await_default_route(&router, node.host(), true);
    let own = add_ipv6(node.host());
    assert_eq!(seen_by(&task("early"), FAR, 80), [own; 2]);
    await_default_route(&router, node.host(), false);
    await_default_route(&router, node.host(), true);

    serve(node, "other", 1, "--network two -p mode=host,published=7001,target=80");
    serve(node, "alone", 1, "");
    let call = "echo | nc far.test 80 | grep -F 2001:db8:6::";
    for service in ["early", "other", "alone"] {
        node.docker(&["exec", &task_on(node, service), "sh", "-c", call]).ok();
    }
    node.docker_given(&["build", "-"], &format!("FROM {IMAGE}\nRUN {call}\n")).ok();
    assert!(!run_in_container(node, "", "cat /proc/net/if_inet6").ok().contains("eth"));

    // Neither a task on another network nor a neighbour with a route reaches a task.
    let source = |place: Place| place.connect((FAR, 80)).and_then(|it| it.0.local_addr());
    let early = source(task("early")).expect("an address").ip();
    router.shell(&format!("ip route add {early} via {own}")).ok();
    for from in [task("other"), task("alone"), Place::host(&router)] {
        from.with_timeout(SILENCE).ask((early, 80)).expect_err("a task is isolated");
    }
    let link_local = "ip -6 -o address show scope link | grep -o 'fe80[^/]*'";
    let link_local = node.docker(&["exec", &task_on(node, "early"), "sh", "-c", link_local]).ok();
    let ping = format!("ping -6 -c 1 -W 1 {link_local}%eth1");
    assert!(!node.docker(&["exec", &task_on(node, "other"), "sh", "-c", &ping]).success());

    // Nor does the node forward for a neighbour.
    let neighbour = cluster.lab().host("neighbour");
    add_ipv6(&neighbour);
    // A redirect would send its second attempt straight to the router.
    neighbour.shell("echo 0 >/proc/sys/net/ipv6/conf/eth0/accept_redirects").ok();
    neighbour.shell(&format!("ip route add {FAR} via {own}")).ok();
    Place::host(&neighbour).with_timeout(SILENCE).ask((FAR, 80)).expect_err("no router");

    for (program, is_warned) in [("iptables", true), ("ip6tables", false)] {
        node.host().shell(&format!("{program} -I DOCKER-USER -p tcp --dport 9 -j DROP")).ok();
        assert_eq!(node.docker_line("info").stderr.contains("filters only IPv4"), is_warned);
    }

    // A reload of the firewall does not end the way out.
    node.host().shell("nft flush ruleset").ok();
    task("early").await_answer((FAR, 80));
}

#[test]
fn a_network_with_ipv6_leaves_the_node_its_route() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 0);
    let node = &cluster[0];
    let (router, _) = start_router(cluster.lab());
    await_default_route(&router, node.host(), true);
    let own = add_ipv6(node.host());
    node.docker_line("network create --ipv6 docker_gwbridge").ok();
    Place::host(node.host()).ask((FAR, 80)).expect("the node has its route");
    node.docker_line("network create -d overlay --attachable net").ok();
    assert_eq!(seen_by(&client(node, "caller", "--network net"), FAR, 80), [own; 2]);
}
