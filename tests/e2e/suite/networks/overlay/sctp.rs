//! SCTP through ingress. Many kernels have no SCTP sockets, so this test writes the first two packets itself.

use std::io::Read as _;
use std::net::{Ipv4Addr, SocketAddr};

use socket2::{Domain, Protocol, Socket, Type};
use swarm_e2e::{PATIENCE, can_run};
use swarm_testkit::Engine as _;

use super::{serve, task_on};
use crate::support::probe::{self, Place};

const SCTP: i32 = 132;
const INIT: u8 = 1;
const INIT_ACK: u8 = 2;

#[test]
fn a_handshake_passes_with_the_clients_address() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 1);
    serve(&cluster[0], "web", 1, "-p 8080:80 -p 9000:90/sctp --constraint node.role==worker");
    let outside = cluster.lab().host("outside");
    let from = Place::host(&outside);
    let task = Place::container(&cluster[1], &task_on(&cluster[1], "web"));
    let client = raw_socket(&from);
    let server = raw_socket(&task);
    let on_ingress = super::address_of(&cluster[1], &task_on(&cluster[1], "web"), "ingress");
    server.bind(&SocketAddr::from((on_ingress, 0)).into()).expect("an address");
    for (node, port) in cluster.daemons().iter().map(|node| node.host().address()).zip(5000..) {
        from.await_answer((node, 8080));
        send(&client, node, &packet([port, 9000], 0, INIT, 7));
        assert_eq!(receive(&server, INIT), (outside.address(), [port, 90]));
        send(&server, outside.address(), &packet([90, port], 7, INIT_ACK, 8));
        assert_eq!(receive(&client, INIT_ACK), (node, [9000, port]));
    }
}

fn raw_socket(place: &Place) -> Socket {
    let socket = place.enter(|| Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::from(SCTP))));
    let socket = socket.expect("a raw socket");
    socket.set_read_timeout(Some(PATIENCE)).expect("an option");
    socket
}

fn send(socket: &Socket, to: Ipv4Addr, packet: &[u8]) {
    socket.send_to(packet, &SocketAddr::from((to, 0)).into()).expect("send a packet");
}

/// The source address and both ports of the next packet with this chunk. Checks its checksum.
fn receive(mut socket: &Socket, chunk: u8) -> (Ipv4Addr, [u16; 2]) {
    loop {
        let mut bytes = [0; 1500];
        let length = socket.read(&mut bytes).expect("a packet");
        let (ip, sctp) = bytes[..length].split_at(20);
        if sctp[12] == chunk {
            assert_eq!(with_checksum(sctp.to_vec()), sctp);
            let port = |at: usize| u16::from_be_bytes([sctp[at], sctp[at + 1]]);
            return (Ipv4Addr::new(ip[12], ip[13], ip[14], ip[15]), [port(0), port(2)]);
        }
    }
}

/// RFC 9260, sections 3.1 and 3.3.2.
fn packet(ports: [u16; 2], tag: u32, chunk: u8, own_tag: u32) -> Vec<u8> {
    let ports = u32::from(ports[0]) << 16 | u32::from(ports[1]);
    let header = u32::from(chunk) << 24 | 20;
    let window = 65_536;
    let streams = 0x0001_0001;
    let sequence = 1;
    let words = [ports, tag, 0, header, own_tag, window, streams, sequence];
    with_checksum(words.into_iter().flat_map(u32::to_be_bytes).collect())
}

/// The checksum is CRC32c.
fn with_checksum(mut packet: Vec<u8>) -> Vec<u8> {
    packet[8..12].fill(0);
    let shift = |crc: u32, _| (crc >> 1) ^ if crc & 1 == 1 { 0x82f6_3b78 } else { 0 };
    let crc = packet.iter().fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift));
    packet[8..12].copy_from_slice(&(!crc).to_le_bytes());
    packet
}
