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

fn output(node: &Node, command: &str) -> String {
    node.inside(|| swarm_testkit::Output::of(Command::new("env").args(command.split(' '))).ok())
}
