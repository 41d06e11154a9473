//! A node with the kernel's WireGuard, beside a node of each kind.

use swarm_network::netlink::link_kind;

use super::*;

pub(super) async fn scenario() {
    let probe = Command::new("ip").args(["link", "add", "probe", "type", "wireguard"]).output();
    if !swarm_testkit::optional(
        probe.expect("ip").status.success(),
        "needs a kernel with WireGuard",
    ) {
        return;
    }
    for (preference, expected) in
        [(Preference::UserSpace, "tun"), (Preference::Kernel, "wireguard")]
    {
        let mut a = Node::new(1, Preference::Kernel);
        let mut b = Node::new(2, preference);
        a.config.peers = vec![b.at((Ipv4Addr::LOCALHOST, b.config.port))];
        b.config.peers = vec![a.at((Ipv4Addr::LOCALHOST, a.config.port))];
        b.configure().await;
        a.configure().await;
        assert_eq!([kind(&a), kind(&b)], ["wireguard", expected]);
        assert!(a.reaches(&b, PATIENCE) && b.reaches(&a, PATIENCE));
        streams::cross_vxlan(&a, &b);

        bad_configurations_change_nothing(&a, &b).await;
        another_source_gets_nothing(&mut b, &a).await;
        a_killed_process_is_replaced(&b, &a);
        a_device_keeps_its_kind(&mut b).await;
        a_new_device_greets_its_peers(&a, &b).await;
        a_removed_peer_gets_nothing(&mut a, &b).await;
        a_lost_device_returns(&a, &b).await;
        for node in [a, b] {
            node.supervisor.stop().await;
            assert_eq!(node.device_index(), None);
            UdpSocket::bind(("::", node.config.port)).expect("the port is free");
        }
    }
}

fn kind(node: &Node) -> String {
    let link = node.inside(|| Netlink::open()?.link_by_name(DEVICE)).expect("netlink");
    link.as_ref().and_then(link_kind).expect("a device")
}

async fn a_device_keeps_its_kind(node: &mut Node) {
    let before = (node.device_index(), kind(node));
    node.supervisor = supervise(node.directory.path(), &node.pid, Preference::Kernel);
    kill(node.pid(), Signal::SIGKILL).expect("kill");
    tokio::time::sleep(SILENCE).await;
    node.configure().await;
    assert_eq!((node.device_index(), kind(node)), before);
}

/// The peer would use its old session for 15 s, which is longer than this waits.
async fn a_new_device_greets_its_peers(a: &Node, b: &Node) {
    assert!(b.reaches(a, PATIENCE));
    a.supervisor.stop().await;
    a.configure().await;
    eventually("traffic to a new device", || b.reaches(a, SILENCE));
    while a.receives(SILENCE) {}
}

async fn a_removed_peer_gets_nothing(a: &mut Node, b: &Node) {
    // More than fit into one message, in either direction.
    let others = (0..300).map(|number| Peer {
        public_key: rand::random(),
        endpoint: (Ipv6Addr::LOCALHOST, 1).into(),
        address: Ipv4Addr::from_bits(0x0a09_0100 + number),
        nat: None,
    });
    let peers = std::mem::replace(&mut a.config.peers, others.collect());
    a.configure().await;
    assert!(!b.reaches(a, SILENCE));
    a.config.peers = peers;
    a.configure().await;
    assert!(a.reaches(b, PATIENCE));
}
