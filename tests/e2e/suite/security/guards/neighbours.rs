//! Packets that other machines and containers must not get through the host.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use swarm_e2e::{PATIENCE, assert_networks_agree, can_run, load_image};
use swarm_testkit::{Cluster, Daemon, Engine, Host, Lab, require_command, wait_until};

use crate::support::probe::{self, IMAGE, Place};

/// How long a datagram that must be dropped gets to arrive, after one that must arrive has.
const SILENCE: Duration = Duration::from_millis(300);

/// A socket that receives the tests' datagrams.
struct Listener(UdpSocket);

impl Listener {
    fn new(place: &Place, port: u16) -> Self {
        let socket = place.enter(|| UdpSocket::bind(("::", port))).expect("bind");
        socket.set_read_timeout(Some(SILENCE)).expect("a timeout");
        Self(socket)
    }

    /// Whether a datagram that `send` causes arrives. It sends several, since the first may wait for a neighbour's address.
    fn hears(&self, send: impl Fn()) -> bool {
        self.0.set_nonblocking(true).expect("a mode");
        while self.0.recv(&mut [0; 64]).is_ok() {}
        self.0.set_nonblocking(false).expect("a mode");
        (0..2).any(|_| {
            send();
            self.0.recv(&mut [0; 64]).is_ok()
        })
    }

    #[track_caller]
    fn awaits(&self, what: &str, send: impl Fn()) {
        wait_until(PATIENCE, what, || self.hears(&send).then_some(()));
    }
}

/// Sends a datagram, from an address that the sender need not have.
fn send(place: &Place, from: Option<IpAddr>, to: SocketAddr, payload: &[u8]) {
    let domain = socket2::Domain::for_address(to);
    let socket = place.enter(|| socket2::Socket::new(domain, socket2::Type::DGRAM, None));
    let socket = socket.expect("a socket");
    if let Some(from) = from {
        socket.set_ip_transparent_v4(true).expect("a foreign address");
        socket.bind(&SocketAddr::new(from, 0).into()).expect("bind");
    }
    socket.send_to(payload, &to.into()).expect("send");
}

fn address(text: &str) -> SocketAddr {
    text.parse().expect("an address")
}

/// A host between the lab's network and a second one, with a neighbour on each.
struct TwoNetworks {
    daemon: Daemon,
    neighbour: Place,
    behind: Listener,
    _hosts: [Host; 2],
}

impl TwoNetworks {
    /// `prepare` runs on the daemon's host before the daemon starts.
    fn new(prepare: &str, flags: &[&str]) -> Option<Self> {
        let lab = (can_run() && require_command("iptables-legacy")).then(Lab::new)?;
        let [behind, neighbour, host] = ["behind", "neighbour", "ours"].map(|name| lab.host(name));
        // The hosts that start later have the namespaces of the earlier ones among their mounts.
        let second =
            format!("ip link add eth1 type veth peer name eth1 netns {}", behind.netns().display());
        // A new namespace takes this setting from the machine.
        host.shell("sysctl -qw net.ipv4.ip_forward=0").ok();
        let up = |n| {
            format!(
                "ip addr add 10.78.0.{n}/24 dev eth1; ip addr add fd78::{n}/64 dev eth1 nodad; ip link set eth1 up"
            )
        };
        host.shell(&format!(
            "set -e; {second}; {}; ip addr add fd77::1/64 dev eth0 nodad; {prepare}",
            up(1)
        ))
        .ok();
        behind
            .shell(&format!(
                "set -e; ip link set eth0 down; {}; ip route add default via 10.78.0.1",
                up(3)
            ))
            .ok();
        let routes = "ip addr add fd77::2/64 dev eth0 nodad; ip route add fd78::/64 via fd77::1";
        neighbour
            .shell(&format!("set -e; {routes}; ip route add 10.78.0.0/24 via {}", host.address()))
            .ok();
        let daemon = Daemon::start(host, flags);
        daemon.docker_line("network create --ipv6 --subnet fd00:1::/64 dual").ok();
        let from = Place::host(&neighbour);
        let listener = Listener::new(&Place::host(&behind), 9);
        Some(Self { daemon, neighbour: from, behind: listener, _hosts: [neighbour, behind] })
    }

    #[track_caller]
    fn assert_routes(&self, is_router: bool) {
        for to in ["10.78.0.3:9", "[fd78::3]:9"].map(address) {
            self.behind.awaits("the host's own", || {
                send(&Place::host(self.daemon.host()), None, to, b"x")
            });
            let through = || send(&self.neighbour, None, to, b"x");
            if is_router {
                self.behind.awaits("a forwarded datagram", through)
            } else {
                assert!(!self.behind.hears(through), "the host forwards to {to}")
            }
        }
    }

    fn warnings(&self) -> usize {
        let warnings = self.daemon.docker(&["info", "--format", "{{.Warnings}}"]).ok();
        warnings.matches("without any filter").count()
    }

    fn sh(&self, script: &str) -> String {
        self.daemon.host().shell(script).ok()
    }
}

#[test]
fn the_host_does_not_become_a_router() {
    let Some(mut site) = TwoNetworks::new("true", &[]) else { return };
    site.assert_routes(false);
    assert_eq!(site.warnings(), 0);
    load_image(&site.daemon);
    site.daemon
        .docker_line(&format!("run -d --name inner --network dual {} sleep 1000", swarm_e2e::IMAGE))
        .ok();
    let inner = Place::container(&site.daemon, "inner");

    site.daemon.kill();
    site.sh("nft flush ruleset");
    site.daemon.restart();
    assert_eq!(site.warnings(), 0);
    site.assert_routes(false);
    site.sh("nft flush ruleset");
    for to in ["10.78.0.3:9", "[fd78::3]:9"].map(address) {
        wait_until(PATIENCE, "the policies", || {
            (site.sh("iptables -S; ip6tables -S").matches("FORWARD DROP").count() == 2)
                .then_some(())
        });
        site.behind.awaits("a container's datagram", || send(&inner, None, to, b"x"));
    }
    site.assert_routes(false);

    // The user's own rules come first, and so does the user's policy.
    site.sh("iptables -A FORWARD -i eth0 -j ACCEPT; ip6tables -P FORWARD ACCEPT");
    site.assert_routes(true);
    assert_eq!(site.warnings(), 1);
}

#[test]
fn the_policy_is_set_in_iptables_legacy_where_that_is_the_default() {
    let legacy =
        "folder=$(mktemp -d); for program in /usr/sbin/*tables*; do cp -a $program $folder; done
                  for name in iptables ip6tables; do ln -sf xtables-legacy-multi $folder/$name; done
                  mount -t overlay overlay -o lowerdir=$folder:/usr/sbin /usr/sbin";
    let Some(site) = TwoNetworks::new(legacy, &[]) else { return };
    site.assert_routes(false);
    assert!(site.sh("iptables-legacy -S FORWARD").contains("-P FORWARD DROP"));
    assert_eq!(site.warnings(), 0);
}

#[test]
fn forwarding_stays_off_if_it_cannot_be_filtered() {
    let Some(host) = can_run().then(|| Lab::new().host("node")) else { return };
    host.shell("sysctl -qw net.ipv4.ip_forward=0 && mount --bind /bin/false $(command -v nft)")
        .ok();
    let daemon = Daemon::start(host, &[]);
    daemon.docker_line("info").ok();
    assert_eq!(daemon.host().shell("sysctl -n net.ipv4.ip_forward").ok(), "0");
    assert!(daemon.log().contains("IPv4 forwarding stays off"));
}

#[test]
fn a_router_stays_one() {
    let forward = "sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1";
    let Some(site) = TwoNetworks::new(forward, &[]) else { return };
    site.assert_routes(true);
    assert_eq!(site.warnings(), 2);
    site.sh(
        "nft 'add table inet own; add chain inet own f { type filter hook forward priority 0; }'",
    );
    site.sh("iptables -A DOCKER-USER -j RETURN; iptables -A FORWARD -i tun9 -j ACCEPT");
    assert_eq!(site.warnings(), 2);
    site.sh("iptables -I DOCKER-USER -i eth1 -j DROP");
    assert_eq!(site.warnings(), 1);
    site.sh("nft add rule inet own f iifname eth1 drop");
    assert_eq!(site.warnings(), 0);

    let Some(site) = TwoNetworks::new("true", &["--ip-forward-no-drop"]) else { return };
    site.assert_routes(true);
    assert_eq!(site.warnings(), 0);
}

#[test]
fn a_port_on_loopback_is_closed_to_neighbours() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let daemon = &cluster[0];
    let neighbour = cluster.lab().host("neighbour");
    cluster.load(&probe::image_tar());
    let ports = "-p 127.0.0.1:8001:80 -p 127.0.0.1:8001:80/udp -p 8002:80 -p 8002:80/udp";
    daemon.docker_line(&format!("run -d --name web {ports} {IMAGE} probe --tcp 80 --udp 80")).ok();
    let ingress = "-p 8003:80 -p 8003:80/udp";
    daemon
        .docker_line(&format!("service create -d {ingress} {IMAGE} probe --tcp 80 --udp 80"))
        .ok();
    let route = format!("ip route add 127.0.0.1 via {}", daemon.host().address());
    neighbour
        .shell(&format!(
            "ip addr flush dev lo; sysctl -qw net.ipv4.conf.all.route_localnet=1; {route}"
        ))
        .ok();
    let own = Place::host(daemon.host());
    let other = Place::host(&neighbour).with_timeout(SILENCE);
    for change in ["true", "nft flush ruleset"] {
        daemon.host().shell(change).ok();
        own.await_answer((Ipv4Addr::LOCALHOST, 8001));
        own.await_answer((Ipv4Addr::LOCALHOST, 8003));
        other.await_answer((daemon.host().address(), 8002));
        other.await_answer((daemon.host().address(), 8003));
        for to in [8001, 8002, 8003].map(|port| (Ipv4Addr::LOCALHOST, port)) {
            assert!(other.ask(to).is_err(), "{to:?} after {change}");
            assert!(
                other.udp(to).and_then(|socket| socket.ask(1)).is_err(),
                "{to:?} after {change}"
            );
        }
    }

    let listener = Listener::new(&own, 9);
    let container = Place::container(daemon, "web");
    let to = SocketAddr::from((daemon.host().address(), 9));
    listener.awaits("a container's datagram", || send(&container, None, to, b"x"));
    daemon
        .host()
        .shell("sysctl -qw net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.swarm0.rp_filter=0")
        .ok();
    container
        .enter(|| std::fs::write("/proc/sys/net/ipv4/conf/all/route_localnet", "1"))
        .expect("set");
    assert!(!listener.hears(|| send(&container, Some([127, 0, 0, 2].into()), to, b"x")));
}

#[test]
fn containers_do_not_become_the_host_s_ipv6_router() {
    if !can_run() {
        return;
    }
    let host = Lab::new().host("node");
    host.shell("sysctl -qw net.ipv6.conf.default.accept_ra=2").ok();
    let daemon = Daemon::start(host, &[]);
    load_image(&daemon);
    daemon.docker_line(&format!("swarm init --advertise-addr {}", daemon.host().address())).ok();
    daemon.docker_line("network create bridged").ok();
    daemon.docker_line("network create -d overlay --attachable overlay").ok();
    daemon.docker_line("network create -d macvlan -o parent=eth0 macvlan").ok();
    for network in ["bridged", "overlay", "macvlan"] {
        let run =
            format!("run --rm --network {network} {} cat /proc/net/if_inet6", swarm_e2e::IMAGE);
        assert!(!daemon.docker_line(&run).ok().contains("eth"), "{network} has IPv6");
    }
    let settings =
        "cd /proc/sys/net/ipv6/conf; cat swarm0/accept_ra br-*/accept_ra *gwbridge/accept_ra";
    assert_eq!(daemon.host().shell(settings).ok(), "0\n0\n0");
}

/// A VXLAN packet with a datagram to port 9, for the router of node 1.
fn vxlan(vni: u32, router: [u8; 6], to: Ipv4Addr) -> Vec<u8> {
    let from = Ipv4Addr::from_bits(to.to_bits() + 100);
    let mut ip =
        [&[0x45, 0, 0, 29, 0, 0, 0, 0, 64, 17, 0, 0][..], &from.octets(), &to.octets()].concat();
    let sum: u32 = ip.chunks(2).map(|word| u32::from(word[0]) << 8 | u32::from(word[1])).sum();
    ip[10..12].copy_from_slice(&(!((sum & 0xffff) + (sum >> 16))).to_be_bytes()[2..]);
    let ethernet = [&router[..], &[2, 0, 0, 0, 0, 9, 8, 0]].concat();
    [&[8, 0, 0, 0][..], &(vni << 8).to_be_bytes(), &ethernet, &ip, &[0, 9, 0, 9, 0, 9, 0, 0, b'x']]
        .concat()
}

/// A container on node 1 and one on node 2, on a new overlay network. Returns a listener in the first, and a packet for it.
fn overlay_with_listener(cluster: &Cluster, name: &str, flags: &str) -> (Listener, Vec<u8>) {
    let manager = &cluster[0];
    let id =
        manager.docker_line(&format!("network create -d overlay --attachable {flags} {name}")).ok();
    for node in &cluster.daemons()[..2] {
        node.docker_line(&format!("run -d --name {name} --network {name} {IMAGE} probe --tcp 80"))
            .ok();
    }
    let format = format!("{{{{.NetworkSettings.Networks.{name}.IPAddress}}}}");
    let to: Ipv4Addr = manager
        .docker(&["inspect", "-f", &format, "--type=container", name])
        .ok()
        .parse()
        .expect("an address");
    Place::container(&cluster[1], name).await_answer((to, 80));
    let script = format!(
        "nsenter --net=$(find {}/exec -path '*{id}/netns') ip -d -j link show type vxlan",
        manager.host().directory().display()
    );
    let links: serde_json::Value =
        serde_json::from_str(&manager.host().shell(&script).ok()).expect("JSON");
    let vni = links[0]["linkinfo"]["info_data"]["id"].as_u64().and_then(|id| id.try_into().ok());
    let router = hex::decode(links[0]["address"].as_str().expect("an address").replace(':', ""));
    let router = router.expect("hexadecimal").try_into().expect("six bytes");
    (
        Listener::new(&Place::container(manager, name), 9),
        vxlan(vni.expect("an identifier"), router, to),
    )
}

#[test]
fn only_the_nodes_of_a_network_may_send_vxlan() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 2);
    let target = &cluster[0];
    let peer = &cluster[1];
    let stranger = cluster.lab().host("stranger");
    let (listener, packet) = overlay_with_listener(&cluster, "plain", "");
    let (encrypted, encrypted_packet) =
        overlay_with_listener(&cluster, "secret", "--opt encrypted");
    target.host().shell("ip addr add 10.77.0.101/24 dev eth0").ok();
    target.docker_line("network create --internal --subnet 172.30.0.0/24 closed").ok();
    let container = |node: &Daemon, flags: &str| {
        node.host().shell("sysctl -qw net.ipv4.conf.all.rp_filter=0").ok();
        Place::container(
            node,
            &node.docker_line(&format!("run -d {flags} {IMAGE} probe --tcp 80")).ok(),
        )
    };
    let of_peer = Some(peer.host().address().into());
    let node = SocketAddr::from((target.host().address(), 4789));
    let beside_target = container(target, "");
    let beside_peer = container(peer, "");
    let attempts = [
        ("a neighbour", &Place::host(&stranger), None, node),
        (
            "an internal network",
            &container(target, "--network closed"),
            None,
            address("172.30.0.1:4789"),
        ),
        ("a container of the node", &beside_target, None, node),
        ("such a container in the peer's name", &beside_target, of_peer, node),
        ("a container of the peer", &beside_peer, None, node),
        ("such a container, to another address", &beside_peer, None, address("10.77.0.101:4789")),
        ("a container of a node without networks", &container(&cluster[2], ""), None, node),
    ];
    // The peer can't know all addresses of a node behind a NAT.
    let elsewhere = SocketAddr::from((stranger.address(), 4789));
    let behind_nat = Listener::new(&Place::host(&stranger), 4789);
    behind_nat
        .awaits("the peer's own", || send(&Place::host(peer.host()), None, elsewhere, &packet));
    assert!(!behind_nat.hears(|| send(&beside_peer, None, elsewhere, &packet)));
    drop(behind_nat);
    let from_peer = |packet| send(&Place::host(peer.host()), None, node, packet);
    for change in ["true", "nft flush ruleset"] {
        for node in [target, peer] {
            node.host().shell(change).ok();
            wait_until(PATIENCE, "the filter", || {
                node.host().shell("nft list table inet swarm-vxlan").success().then_some(())
            });
        }
        listener.awaits("the peer's packet", || from_peer(&packet));
        for (who, place, from, to) in attempts {
            assert!(!listener.hears(|| send(place, from, to, &packet)), "{who} after {change}");
        }
        assert!(!encrypted.hears(|| from_peer(&encrypted_packet)), "plain text after {change}");
    }
    assert_networks_agree(target);

    // Tunnels of other programs on the same port stay open.
    let tunnel = |host: &Host, other: &Host, n| {
        let device = format!("own type vxlan id 77 dstport 4789 remote {}", other.address());
        host.shell(&format!(
            "ip link add {device} && ip addr add 10.79.0.{n}/24 dev own && ip link set own up"
        ))
        .ok();
    };
    tunnel(target.host(), &stranger, 1);
    tunnel(&stranger, target.host(), 2);
    Listener::new(&Place::host(target.host()), 9).awaits("another tunnel's datagram", || {
        send(&Place::host(&stranger), None, address("10.79.0.1:9"), b"x")
    });

    for name in ["plain", "secret"] {
        target.docker_line(&format!("rm -f {name}")).ok();
    }
    wait_until(PATIENCE, "the filter to go", || {
        (!target.host().shell("nft list tables").ok().contains("swarm-vxlan")).then_some(())
    });
}
