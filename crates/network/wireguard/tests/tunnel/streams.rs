//! TCP through the tunnel, directly and inside VXLAN.

use std::net::IpAddr;

use super::*;

pub(super) fn arrive_intact(a: &Node, b: &Node, address: IpAddr) {
    let data: Vec<u8> = (0..=250).collect::<Vec<u8>>().repeat(16 << 10);
    let listener = b.inside(|| TcpListener::bind((address, 0))).expect("listen");
    let address = listener.local_addr().expect("an address");
    let mut sender = a.inside(|| TcpStream::connect_timeout(&address, PATIENCE)).expect("connect");
    let (mut receiver, _) = listener.accept().expect("accept");
    receiver.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let sent = data.clone();
    let mut received = Vec::new();
    std::thread::spawn(move || sender.write_all(&sent));
    receiver.read_to_end(&mut received).expect("receive");
    assert!(received == data);
    // TCP would hide a wrong checksum by sending the segment again.
    let counters = output(b, "nstat --ignore --noupdate *CsumErrors");
    assert!(!counters.contains("CsumErrors"), "{counters}");
}

pub(super) fn cross_vxlan(a: &Node, b: &Node) {
    for (node, other, number) in [(a, b, 1), (b, a, 2)] {
        let remote = other.address();
        output(
            node,
            &format!(
                "ip link add overlay up type vxlan id 7 remote {remote} dstport 4789 dev {DEVICE}"
            ),
        );
        output(node, &format!("ip address add 10.7.0.{number}/24 dev overlay"));
        output(node, &format!("ip address add fd07::{number}/64 dev overlay nodad"));
    }
    for address in ["10.7.0.2", "fd07::2"] {
        arrive_intact(a, b, address.parse().expect("an address"));
    }
}

/// A kernel with the offloads must accept the joined packets, which the process would otherwise split again.
pub(super) fn were_joined_if_split(a: &Node, b: &Node) {
    let has_large_packets = |node: &Node, link: &str, direction: &str| {
        let links = output(node, &format!("ip -json -statistics link show {link}"));
        let links: serde_json::Value = serde_json::from_str(&links).expect("JSON");
        let count = |what: &str| links[0]["stats64"][direction][what].as_u64().expect("a count");
        assert_eq!(count("errors"), 0, "{links}");
        count("bytes") / count("packets") > node.config.mtu.into()
    };
    let has_offloads = has_large_packets(a, DEVICE, "tx");
    if swarm_testkit::optional(has_offloads, "the offloads of TUN devices need Linux 6.17") {
        assert!(has_large_packets(b, DEVICE, "rx") && has_large_packets(b, "overlay", "rx"));
    }
}

fn output(node: &Node, command: &str) -> String {
    node.inside(|| swarm_testkit::Output::of(Command::new("env").args(command.split(' '))).ok())
}
