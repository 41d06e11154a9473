//! Tests the bridge with a real kernel, in a separate network namespace, next to a client's namespace.
//!
//! The test runs itself again inside `unshare --net --mount`, so that it can't change the machine's own network.

#![expect(clippy::print_stdout, reason = "a test says how long an attach took")]

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use swarm_network::addresses::{AddressCache, HostAddress, host_addresses};
use swarm_network::netlink::{Netlink, VethPair};
use swarm_network::{
    AttachRequest, Attachment, Bridge, BridgeConfig, HostPort, MacAddress, PortRequest, Protocol,
    netns, nft, sysctl,
};

const INSIDE: &str = "SWARM_NETWORK_TEST_INSIDE";
/// The kernel asks for a neighbour's Ethernet address three times, a second apart. The first request may come too
/// early.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const CLIENT: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 2);
const HOST: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 1);

/// A namespace like that of a container, with servers in it.
struct Namespace {
    path: PathBuf,
}

impl Namespace {
    fn new(directory: &Path, name: &str) -> Self {
        let path = directory.join(name);
        netns::create(&path).expect("create a namespace");
        Self { path }
    }

    /// Responds to each connection with the address that it came from.
    fn serve(&self, port: u16) {
        let listener =
            netns::run_in(&self.path, || TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)))
                .expect("enter")
                .expect("listen");
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let Ok(mut stream) = stream else { break };
                if let Ok(peer) = stream.peer_addr() {
                    let _ = write!(stream, "{}", peer.ip());
                }
            }
        });
    }

    /// Sends each packet back.
    fn echo_udp(&self, port: u16) {
        let socket = netns::run_in(&self.path, || UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)))
            .expect("enter")
            .expect("bind");
        std::thread::spawn(move || {
            let mut buffer = [0; 64];
            while let Ok((length, peer)) = socket.recv_from(&mut buffer) {
                let _ = socket.send_to(&buffer[..length], peer);
            }
        });
    }

    fn fetch(&self, address: impl Into<SocketAddrV4>) -> Result<String, std::io::Error> {
        let address = address.into();
        netns::run_in(&self.path, || fetch(address)).expect("enter")
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        netns::remove(&self.path).expect("remove a namespace");
    }
}

fn fetch(address: SocketAddrV4) -> std::io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&SocketAddr::V4(address), CONNECT_TIMEOUT)?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}

fn ping_udp(address: SocketAddrV4) -> std::io::Result<String> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
    socket.set_read_timeout(Some(Duration::from_secs(1)))?;
    socket.connect(address)?;
    socket.send(b"ping")?;
    let mut buffer = [0; 64];
    let length = socket.recv(&mut buffer)?;
    Ok(String::from_utf8_lossy(&buffer[..length]).into_owned())
}

/// Links the host to a client outside: 10.99.0.1 to 10.99.0.2.
fn add_client(directory: &Path) -> Namespace {
    let client = Namespace::new(directory, "client");
    let mut netlink = Netlink::open().expect("netlink");
    netlink.link_up(1).expect("loopback");
    // A server's socket may keep the namespace of an earlier client alive, and with it the link.
    netlink.delete_link("client0").expect("delete");
    netlink.add_bridge("outside0", MacAddress::from_ipv4(HOST), 1500).expect("a bridge");
    let bridge = netlink.link_by_name("outside0").expect("netlink").expect("the bridge");
    netlink
        .add_address(bridge.header.index, "10.99.0.1/24".parse().expect("a net"))
        .expect("an address");
    let namespace = std::fs::File::open(&client.path).expect("a namespace");
    netlink
        .add_veth(&VethPair {
            name: "client0",
            bridge_index: bridge.header.index,
            peer_name: "eth0",
            peer_mac: MacAddress::from_ipv4(CLIENT),
            peer_netns: namespace.as_raw_fd(),
            mtu: 1500,
        })
        .expect("a link");
    netns::run_in(&client.path, || {
        let mut netlink = Netlink::open().expect("netlink");
        let link = netlink.link_by_name("eth0").expect("netlink").expect("eth0");
        netlink.link_up(link.header.index).expect("up");
        netlink
            .add_address(link.header.index, "10.99.0.2/24".parse().expect("a net"))
            .expect("an address");
        // Add a route to the containers' subnet, so that only the rules keep the client out of it.
        netlink.add_default_route(HOST).expect("a route");
    })
    .expect("enter");
    client
}

fn publish(host_port: HostPort) -> Vec<PortRequest> {
    vec![PortRequest { container_port: 80, protocol: Protocol::Tcp, host_ip: None, host_port }]
}

async fn attach(
    bridge: &Bridge,
    namespace: &Namespace,
    id: &str,
    ports: Vec<PortRequest>,
) -> Attachment {
    let request = AttachRequest {
        container_id: id.into(),
        name: format!("name-{id}"),
        netns: namespace.path.clone(),
        ports,
        ..AttachRequest::default()
    };
    bridge.attach(request).await.expect("attach")
}

#[test]
fn bridge_in_a_namespace() {
    match std::env::var(INSIDE).as_deref() {
        Ok("with nft") => in_runtime(async {
            containers_communicate().await;
            cached_addresses_follow_the_kernel().await;
            ports_are_published().await;
            endpoints_survive_a_restart().await;
            unsaved_state_is_saved_later().await;
            refused_attaches_leave_nothing().await;
            a_udp_client_follows_its_port().await;
            closed_bridge().await;
            containers_pass_a_dropping_firewall().await;
        }),
        Ok(_) => in_runtime(without_nft()),
        Err(_) if !swarm_testkit::require_root() => {}
        Err(_) => {
            run_inside("with nft", None);
            run_inside("without nft", Some("/nowhere"));
        }
    }
}

fn in_runtime(test: impl Future<Output = ()>) {
    tokio::runtime::Runtime::new().expect("a runtime").block_on(test);
}

/// Runs this test again in a separate network namespace, with this `PATH`.
fn run_inside(mode: &str, path: Option<&str>) {
    let mut command = Command::new("unshare");
    command.args(["--net", "--mount", "--", "env", &format!("{INSIDE}={mode}")]);
    command.args(path.map(|path| format!("PATH={path}")));
    command.arg(std::env::current_exe().expect("this test"));
    command.args(["--exact", "bridge_in_a_namespace", "--nocapture"]);
    let status = command.status().expect("unshare");
    assert!(status.success(), "the tests inside the namespace failed, {mode}");
}

async fn without_nft() {
    let directory = tempfile::tempdir().expect("a directory");
    let bridge = Bridge::open(BridgeConfig::new(directory.path())).await.expect("open");
    let one = Namespace::new(directory.path(), "one");
    let two = Namespace::new(directory.path(), "two");
    attach(&bridge, &one, "one", vec![]).await;
    let request = AttachRequest {
        container_id: "two".into(),
        netns: two.path.clone(),
        ports: publish(HostPort::Ephemeral),
        ..AttachRequest::default()
    };
    let error = bridge.attach(request).await.expect_err("can't publish").to_string();
    assert!(error.contains("install the package nftables"), "{error}");
    let second = attach(&bridge, &two, "two", vec![]).await;
    two.serve(80);
    assert_eq!(one.fetch(SocketAddrV4::new(second.ipv4, 80)).expect("a neighbour"), "172.17.0.2");
    bridge.restore(&bridge.attachments()).await.expect("restore");
    assert_eq!(bridge.attachments().len(), 2);
    bridge.destroy().await.expect("destroy");
}

async fn containers_communicate() {
    let directory = tempfile::tempdir().expect("a directory");
    let client = add_client(directory.path());
    let bridge = Bridge::open(BridgeConfig::new(directory.path())).await.expect("open");
    assert_eq!(bridge.subnet().to_string(), "172.17.0.0/16");
    let one = Namespace::new(directory.path(), "one");
    let two = Namespace::new(directory.path(), "two");
    let first = attach(&bridge, &one, "c1", vec![]).await;
    let started = Instant::now();
    let second = attach(&bridge, &two, "c2", vec![]).await;
    println!("an attach without ports took {:?}", started.elapsed());
    assert_eq!((first.ipv4, second.ipv4), ([172, 17, 0, 2].into(), [172, 17, 0, 3].into()));
    assert_eq!(first.gateway, Ipv4Addr::new(172, 17, 0, 1));
    let announces = || sysctl::has("ipv4/conf/eth0/arp_notify", "1");
    assert!(netns::run_in(&one.path, announces).expect("enter"));
    two.serve(80);
    client.serve(80);
    let to_second = SocketAddrV4::new(second.ipv4, 80);
    assert_eq!(one.fetch(to_second).expect("from a neighbour"), "172.17.0.2");
    assert_eq!(fetch(to_second).expect("from the host"), "172.17.0.1");
    assert_eq!(two.fetch(SocketAddrV4::new(CLIENT, 80)).expect("to the outside"), "10.99.0.1");
    assert!(client.fetch(to_second).is_err(), "an unpublished port is closed to the outside");
    let addresses = host_addresses().expect("the addresses");
    assert!(addresses.iter().any(|own| own.address.addr() == first.gateway && own.up));
    assert!(addresses.iter().all(|own| own.interface != first.host_interface), "{addresses:?}");
    bridge.detach("c1").await.expect("detach");
    bridge.detach("c1").await.expect("detach twice");
    assert!(one.fetch(to_second).is_err(), "detached");
    assert_eq!(
        attach(&bridge, &one, "c3", vec![]).await.ipv4,
        first.ipv4,
        "the lowest free address"
    );
    bridge.destroy().await.expect("destroy");
    drop(client);
    Netlink::open().expect("netlink").delete_link("outside0").expect("delete");
}

async fn cached_addresses_follow_the_kernel() {
    let mut cache = AddressCache::open();
    for change in [
        "link add cached0 type veth peer name cached1",
        "address add 10.98.0.1/24 dev cached0",
        "link set cached0 name cached2",
        "link set cached2 up",
        "address add fd98::1/64 dev cached2",
        "address del fd98::1/64 dev cached2",
        "address del 10.98.0.1/24 dev cached2",
        "link del cached2",
    ] {
        assert!(Command::new("ip").args(change.split(' ')).status().expect("ip").success());
        let expect = host_addresses().expect("the addresses");
        let is_own = |own: &&HostAddress| own.interface.starts_with("cached");
        let cached = cache.get().await.expect("the addresses");
        assert!(
            cached.iter().filter(is_own).eq(expect.iter().filter(is_own)),
            "{change}: {cached:?}"
        );
    }
}

async fn ports_are_published() {
    let directory = tempfile::tempdir().expect("a directory");
    let client = add_client(directory.path());
    let bridge = Bridge::open(BridgeConfig::new(directory.path())).await.expect("open");
    let namespace = Namespace::new(directory.path(), "web");
    namespace.serve(80);
    attach(&bridge, &namespace, "web", publish(HostPort::Fixed(8080))).await;
    let published = SocketAddrV4::new(HOST, 8080);
    assert_eq!(client.fetch(published).expect("from outside"), "10.99.0.2");
    assert_eq!(fetch(published).expect("from the host"), "10.99.0.1");
    let local = SocketAddrV4::new(Ipv4Addr::LOCALHOST, 8080);
    assert_eq!(fetch(local).expect("from the host's loopback"), "172.17.0.1");
    let neighbour = Namespace::new(directory.path(), "neighbour");
    attach(&bridge, &neighbour, "neighbour", publish(HostPort::Ephemeral)).await;
    assert_eq!(neighbour.fetch(published).expect("from a neighbour"), "172.17.0.1");
    assert_eq!(namespace.fetch(published).expect("from itself"), "172.17.0.1");
    let echo = Namespace::new(directory.path(), "echo");
    echo.echo_udp(53);
    let port = PortRequest {
        protocol: Protocol::Udp,
        container_port: 53,
        ..publish(HostPort::Fixed(8080))[0].clone()
    };
    attach(&bridge, &echo, "echo", vec![port]).await;
    let echoed = netns::run_in(&client.path, || ping_udp(published)).expect("enter");
    assert_eq!(echoed.expect("an echo"), "ping", "the same port number for another protocol");
    bridge.detach("web").await.expect("detach");
    assert!(client.fetch(published).is_err(), "no longer published");
    assert!(TcpListener::bind(published).is_ok(), "the port is free again");
    bridge.destroy().await.expect("destroy");
    drop(client);
    Netlink::open().expect("netlink").delete_link("outside0").expect("delete");
}

async fn endpoints_survive_a_restart() {
    let directory = tempfile::tempdir().expect("a directory");
    let client = add_client(directory.path());
    let config = BridgeConfig::new(directory.path());
    let bridge = Bridge::open(config.clone()).await.expect("open");
    let kept = Namespace::new(directory.path(), "kept");
    let gone = Namespace::new(directory.path(), "gone");
    kept.serve(80);
    let attachment = attach(&bridge, &kept, "kept", publish(HostPort::Fixed(8080))).await;
    attach(&bridge, &gone, "gone", publish(HostPort::Fixed(8081))).await;
    drop(bridge);
    nft::delete("swarm0").expect("delete the rules, as an administrator might");
    let published = SocketAddrV4::new(HOST, 8080);
    assert!(client.fetch(published).is_err(), "without rules");
    let bridge = Bridge::open(config).await.expect("open again");
    bridge.restore(&[("kept".into(), attachment.clone())]).await.expect("restore");
    assert_eq!(bridge.attachments(), [("kept".into(), attachment.clone())]);
    assert_eq!(client.fetch(published).expect("after the restart"), "10.99.0.2");
    let links = Netlink::open().expect("netlink").links().expect("links");
    let veths = links
        .iter()
        .filter_map(swarm_network::netlink::link_name)
        .filter(|n| n.starts_with("veth"));
    assert_eq!(veths.collect::<Vec<_>>(), [&attachment.host_interface]);
    let fresh = Namespace::new(directory.path(), "fresh");
    let next = attach(&bridge, &fresh, "fresh", publish(HostPort::Fixed(8081))).await;
    assert_eq!(next.ipv4, Ipv4Addr::new(172, 17, 0, 3), "the lowest free address");
    bridge.destroy().await.expect("destroy");
    drop(client);
    Netlink::open().expect("netlink").delete_link("outside0").expect("delete");
}

async fn unsaved_state_is_saved_later() {
    let directory = tempfile::tempdir().expect("a directory");
    let config = BridgeConfig::new(directory.path());
    let obstacle = directory.path().join("bridge-swarm0.json.partial");
    std::fs::create_dir(&obstacle).expect("a directory where the file is written");
    let bridge = Bridge::open(config.clone()).await.expect("open");
    let namespace = Namespace::new(directory.path(), "first");
    let first = attach(&bridge, &namespace, "first", vec![]).await;
    assert!(!directory.path().join("bridge-swarm0.json").exists(), "the obstacle works");
    std::fs::remove_dir(&obstacle).expect("remove the obstacle");
    attach(&bridge, &Namespace::new(directory.path(), "second"), "second", vec![]).await;
    bridge.detach("second").await.expect("detach");
    drop(bridge);
    let bridge = Bridge::open(config).await.expect("open again");
    assert_eq!(bridge.attachments(), [("first".into(), first)]);
    bridge.destroy().await.expect("destroy");
}

async fn refused_attaches_leave_nothing() {
    let directory = tempfile::tempdir().expect("a directory");
    let bridge = Bridge::open(BridgeConfig::new(directory.path())).await.expect("open");
    let namespace = Namespace::new(directory.path(), "first");
    attach(&bridge, &namespace, "first", publish(HostPort::Fixed(8080))).await;
    let _taken = TcpListener::bind((Ipv4Addr::UNSPECIFIED, 9000)).expect("listen");
    let other = Namespace::new(directory.path(), "other");
    for (netns, ipv4, port, expect) in [
        (&other.path, None, 8080, "Bind for 0.0.0.0:8080 failed: port is already allocated"),
        (
            &other.path,
            None,
            9000,
            "failed to bind host port 0.0.0.0:9000/tcp: address already in use",
        ),
        (&other.path, Some([172, 17, 0, 2]), 8090, "Address already in use"),
        (&directory.path().join("nowhere"), None, 8090, "failed to open network namespace"),
    ] {
        let request = AttachRequest {
            container_id: "other".into(),
            name: "web".into(),
            netns: netns.clone(),
            ipv4: ipv4.map(Into::into),
            ports: publish(HostPort::Fixed(port)),
            ..AttachRequest::default()
        };
        let error = bridge.attach(request).await.expect_err("must be refused").to_string();
        assert!(error.contains(expect), "{error}");
        assert_eq!(bridge.attachments().len(), 1, "{expect}");
    }
    attach(&bridge, &other, "other", publish(HostPort::Fixed(8090))).await;
    bridge.destroy().await.expect("destroy");
}

async fn a_udp_client_follows_its_port() {
    let directory = tempfile::tempdir().expect("a directory");
    let bridge = Bridge::open(BridgeConfig::new(directory.path())).await.expect("open");
    let client = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).expect("bind");
    client.set_read_timeout(Some(CONNECT_TIMEOUT)).expect("a timeout");
    let send = || client.send_to(b"ping", (bridge.gateway(), 8053)).expect("send");
    for name in ["first", "second"] {
        // The kernel tracks this flow, which leads nowhere.
        send();
        let namespace = Namespace::new(directory.path(), name);
        namespace.echo_udp(80);
        let mut ports = publish(HostPort::Fixed(8053));
        ports[0].protocol = Protocol::Udp;
        attach(&bridge, &namespace, name, ports).await;
        send();
        client.recv(&mut [0; 64]).expect(name);
        bridge.detach(name).await.expect("detach");
    }
    bridge.destroy().await.expect("destroy");
}

async fn closed_bridge() {
    let directory = tempfile::tempdir().expect("a directory");
    let config = BridgeConfig {
        icc: false,
        bip: Some("10.55.0.1/24".parse().expect("a net")),
        name: "closed0".into(),
        ..BridgeConfig::new(directory.path())
    };
    let bridge = Bridge::open(config.clone()).await.expect("open");
    let one = Namespace::new(directory.path(), "one");
    let two = Namespace::new(directory.path(), "two");
    attach(&bridge, &one, "one", vec![]).await;
    let second = attach(&bridge, &two, "two", vec![]).await;
    two.serve(80);
    let to_second = SocketAddrV4::new(second.ipv4, 80);
    assert!(one.fetch(to_second).is_err(), "neighbours can't reach each other");
    assert_eq!(fetch(to_second).expect("from the host"), "10.55.0.1");
    // The first connection may fail because the neighbour's Ethernet address could not be resolved before.
    let is_reached = || (0..2).any(|_| one.fetch(to_second).is_ok());
    // The next daemon's setting applies to containers that are already running.
    let attached = bridge.attachments();
    let mut bridge = bridge;
    for icc in [true, false] {
        drop(bridge);
        let config = BridgeConfig { icc, ..config.clone() };
        bridge = Bridge::open(config).await.expect("open again");
        bridge.restore(&attached).await.expect("restore");
        assert_eq!(is_reached(), icc, "--icc={icc} after a restart");
    }
    bridge.destroy().await.expect("destroy");
}

async fn containers_pass_a_dropping_firewall() {
    let directory = tempfile::tempdir().expect("a directory");
    let client = add_client(directory.path());
    nft::apply(
        "add table ip filter\nadd chain ip filter FORWARD { type filter hook forward priority 0; policy drop; }\n",
    )
    .expect("a firewall");
    let bridge = Bridge::open(BridgeConfig::new(directory.path())).await.expect("open");
    let namespace = Namespace::new(directory.path(), "web");
    namespace.serve(80);
    client.serve(80);
    attach(&bridge, &namespace, "web", publish(HostPort::Fixed(8080))).await;
    assert_eq!(client.fetch(SocketAddrV4::new(HOST, 8080)).expect("from outside"), "10.99.0.2");
    assert_eq!(
        namespace.fetch(SocketAddrV4::new(CLIENT, 80)).expect("to the outside"),
        "10.99.0.1"
    );
    bridge.destroy().await.expect("destroy");
    let left = nft::run(&["list", "chain", "ip", "filter", "FORWARD"], "").expect("list");
    assert!(!left.contains("swarm0"), "{left}");
    drop(client);
}
