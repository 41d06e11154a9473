//! Ingress ports, and the address that the server sees (moby#25526).

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::time::Duration;

use socket2::{Domain, Socket, Type};
use swarm_e2e::{PATIENCE, can_run};
use swarm_testkit::{Engine, Host, wait_until};

use super::{address_of, client, seen_by, serve, task_on};
use crate::support::probe::{self, Connection, Place};

const PORTS: &str = "-p 8080:80 -p 8080:80/udp";
const HOST_LINK: Ipv4Addr = Ipv4Addr::new(169, 254, 254, 1);
const GATEWAY: Ipv4Addr = Ipv4Addr::new(10, 255, 0, 1);

#[test]
fn the_server_sees_the_client_on_every_node() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 2);
    let manager = &cluster[0];
    let server = &cluster[1];
    for node in cluster.daemons() {
        node.host().shell("sysctl -q net.ipv4.conf.all.rp_filter=1").ok();
    }
    manager.docker_line("network create -d overlay --subnet 10.9.0.0/24 net").ok();
    serve(manager, "web", 1, &format!("{PORTS} --network net --constraint node.hostname==node2"));
    let outside = cluster.lab().host("outside");
    let own = IpAddr::from(outside.address());
    let from = Place::host(&outside);
    for node in cluster.daemons() {
        let address = node.host().address();
        let on_node = Place::host(node.host());
        assert_eq!(seen_by(&from, address, 8080), [own; 2]);
        assert_eq!(seen_by(&on_node, address, 8080), [address; 2]);
        assert_eq!(seen_by(&on_node, Ipv4Addr::LOCALHOST, 8080), [HOST_LINK; 2]);
        assert_eq!(seen_by(&on_node, Ipv6Addr::LOCALHOST, 8080), [HOST_LINK; 2]);
        assert!(on_node.enter(|| TcpListener::bind("0.0.0.0:8080")).is_err());

        let connection = from.connect((address, 8080)).expect("a connection");
        assert_eq!(connection.ask(5 << 20).expect("an answer").size, 5 << 20);
        connection.download(5 << 20).expect("a download");
        let socket = from.udp((address, 8080)).expect("a socket");
        assert_eq!(socket.ask(3000).expect("an answer").size, 3000);
        socket.download(3000).expect("a datagram in fragments");
    }

    // Containers on the task's node, and the task itself, through their own node and through another.
    let task = task_on(server, "web");
    for from in [client(server, "neighbour", ""), Place::container(server, &task)] {
        assert_eq!(seen_by(&from, server.host().address(), 8080), [HOST_LINK; 2]);
        assert_eq!(seen_by(&from, manager.host().address(), 8080), [server.host().address(); 2]);
    }

    same_port_through_two_nodes(&from, [manager, &cluster[2]].map(|node| node.host().address()));

    // Clients in the task's subnets (docker/cli#3076), and with its own addresses.
    let ip = Ipv4Addr::new;
    for (address, expected) in [
        (ip(10, 255, 7, 7), [ip(10, 255, 7, 7); 2]),
        (GATEWAY, [GATEWAY; 2]),
        (ip(10, 9, 0, 200), [ip(10, 9, 0, 200), GATEWAY]),
        (address_of(server, &task, "ingress"), [GATEWAY; 2]),
        (address_of(server, &task, "net"), [GATEWAY; 2]),
    ] {
        for node in [manager, server] {
            call_from(&outside, address, node.host());
            assert_eq!(seen_by(&from, node.host().address(), 8080), expected, "from {address}");
        }
    }
}

/// Makes a host use another source address for what it sends to a node.
fn call_from(host: &Host, address: Ipv4Addr, node: &Host) {
    let own = host.address();
    let other = node.address();
    host.shell(&format!(
        "ip addr replace {address} dev eth0; ip route replace {other} dev eth0 src {address}"
    ))
    .ok();
    node.shell(&format!("ip route replace {address} via {own}")).ok();
}

/// At the task's node, these connections have the same addresses and ports.
fn same_port_through_two_nodes(from: &Place, nodes: [Ipv4Addr; 2]) {
    let connections = nodes.map(|node| {
        let socket =
            from.enter(|| Socket::new(Domain::IPV4, Type::STREAM, None)).expect("a socket");
        socket.set_reuse_address(true).expect("an option");
        socket.set_read_timeout(Some(PATIENCE)).expect("an option");
        socket.bind(&SocketAddr::from((Ipv4Addr::UNSPECIFIED, 5000)).into()).expect("a port");
        socket
            .connect_timeout(&SocketAddr::from((node, 8080)).into(), PATIENCE)
            .expect("a connection");
        Connection(socket.into())
    });
    let socket = from.enter(|| UdpSocket::bind("0.0.0.0:5000")).expect("a socket");
    socket.set_read_timeout(Some(Duration::from_secs(1))).expect("an option");
    for size in [1, 2] {
        for (connection, node) in connections.iter().zip(nodes) {
            assert_eq!(connection.ask(size).expect("an answer").size, size);
            // A link may lose a datagram, and the answer to an earlier one may come late.
            wait_until(PATIENCE, "an answer from the node that was asked", || {
                socket.send_to(b"x", (node, 8080)).expect("a datagram");
                socket.recv_from(&mut [0; 100]).ok().filter(|(_, sender)| sender.ip() == node)
            });
        }
    }
}

#[test]
fn ports_come_and_go() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 1);
    let manager = &cluster[0];
    let worker = &cluster[1];
    let from = Place::host(manager.host());
    let address = worker.host().address();
    // A client that sends before the port exists.
    let early = from.udp((address, 8080)).expect("a socket");
    assert!(early.ask(1).is_err());
    let flags = format!("{PORTS} -p 9000-9001:79-80 -p 80 -p mode=host,published=7000,target=80");
    serve(manager, "web", 1, &format!("{flags} --constraint node.role==manager"));
    serve(manager, "many", 5, "-p 8090:80 --hostname {{.Task.Slot}}");
    let ports = manager.docker_line("service ls --filter name=web --format {{.Ports}}").ok();
    assert!(ports.contains("*:30000->80/tcp"), "{ports}");
    for port in [8080, 9001, 30000] {
        from.await_answer((address, port));
    }
    wait_until(PATIENCE, "an answer to the early client", || early.ask(1).ok());
    from.await_answer((manager.host().address(), 7000));
    let is_refused = |port| {
        from.ask((address, port)).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
    };
    assert!(is_refused(7000) && is_refused(9000) && is_refused(80));

    let disconnect = format!("network disconnect ingress {}", task_on(manager, "web"));
    assert!(manager.docker_line(&disconnect).refused().contains("update the service instead"));

    let mut slots = BTreeSet::new();
    wait_until(PATIENCE, "answers of all tasks", || {
        slots.extend(from.ask((address, 8090)).map(|answer| answer.host));
        (slots.len() == 5).then_some(())
    });
    manager.docker_line("service scale -d many=0").ok();
    wait_until(PATIENCE, "a port without tasks to refuse", || is_refused(8090).then_some(()));

    manager.docker_line("service scale -d web=0").ok();
    early.0.set_read_timeout(Some(Duration::from_millis(200))).expect("an option");
    wait_until(PATIENCE, "no answer to the early client", || early.ask(1).err());
    manager.docker_line("service scale -d web=1").ok();
    wait_until(PATIENCE, "another answer to the early client", || early.ask(1).ok());

    manager.docker_line("service rm web many").ok();
    wait_until(PATIENCE, "the host's side to go", || {
        let left = worker.host().shell("nft list tables; ip link").ok();
        (!left.contains("ingress")).then_some(())
    });
    assert!(is_refused(8080));
    Place::host(worker.host()).enter(|| TcpListener::bind("0.0.0.0:8080")).expect("a free port");
}

#[test]
#[ignore = "long: it publishes thousands of ports"]
fn thousands_of_ports_take_few_descriptors() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 1);
    let manager = &cluster[0];
    let worker = &cluster[1];
    let ports = "-p 10000-14999:10000-14999/udp -p 20000-24999:80-5079";
    serve(manager, "web", 1, &format!("{ports} --constraint node.role==manager"));
    Place::host(manager.host()).await_answer((worker.host().address(), 20000));
    let descriptors =
        std::fs::read_dir(format!("/proc/{}/fd", worker.pid())).expect("a process").count();
    assert!(descriptors < 500, "{descriptors}");
}

/// Users close Docker's ports by dropping what goes to private addresses. Cloud images guard link-local ones.
#[test]
fn the_hosts_firewall_sees_a_private_address() {
    if !can_run() {
        return;
    }
    let mut cluster = probe::swarm(1, 0);
    serve(&cluster[0], "web", 1, PORTS);
    let outside = cluster.lab().host("outside");
    let (from, on_node) = (Place::host(&outside), Place::host(cluster[0].host()));
    let address = cluster[0].host().address();
    let filter = |host: &Host, rule: &str| {
        for hook in ["forward", "output"] {
            let chain = format!("ip users {hook}");
            let script = format!(
                "add table ip users; add chain {chain} {{ type filter hook {hook} priority 0; }}; \
                 flush chain {chain}; add rule {chain} {rule}"
            );
            host.shell(&format!("nft '{script}'")).ok();
        }
    };
    for (nat_address, range) in [("172.16.0.0", "172.16.0.0/12"), ("192.168.0.0", "192.168.0.0/16")]
    {
        filter(cluster[0].host(), "ip daddr 169.254.0.0/16 reject");
        assert_eq!(seen_by(&from, address, 8080), [outside.address(); 2]);
        assert_eq!(seen_by(&on_node, Ipv4Addr::LOCALHOST, 8080), [HOST_LINK; 2]);
        filter(cluster[0].host(), &format!("ip daddr {range} ct state new reject"));
        from.ask((address, 8080)).expect_err("the port is closed");

        // The daemon avoids an address that the host has got, while it ran or while it did not.
        let take = format!("ip address add {nat_address}/32 dev lo");
        if nat_address.starts_with("172") {
            cluster[0].kill();
            cluster[0].host().shell(&take).ok();
            cluster[0].restart();
            cluster[0].docker_line("ps").ok();
        } else {
            cluster[0].host().shell(&take).ok();
            from.await_answer((address, 8080));
        }
    }
}
