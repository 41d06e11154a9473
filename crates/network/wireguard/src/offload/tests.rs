//! Compares both directions with packets that are built field by field. `tests/tunnel.rs` has the real kernel's verdict.

use rand::prelude::*;

use super::fields::{ACK, FIN, Layout, PSH};
use super::*;

fn checksum(bytes: &[u8]) -> [u8; 2] {
    let word = |pair: &[u8]| u64::from(pair[0]) * 256 + u64::from(*pair.get(1).unwrap_or(&0));
    (0xffff - (bytes.chunks(2).map(word).sum::<u64>() % 0xffff) as u16).to_be_bytes()
}

fn length(bytes: usize) -> [u8; 2] {
    (bytes as u16).to_be_bytes()
}

fn ipv4(protocol: u8, payload: &[u8]) -> Vec<u8> {
    let rest = [0, 0, 0x40, 0, 64, protocol, 0, 0];
    [&[0x45, 0][..], &length(20 + payload.len()), &rest, &[10; 8], payload].concat()
}

#[derive(Debug, Clone, Copy)]
struct Stream {
    network: u8,
    is_ipv6: bool,
    sequence: u32,
}

impl Stream {
    /// The next packet, without the IDs and checksums of IPv4.
    fn next(&mut self, bytes: usize, flags: u8) -> Vec<u8> {
        let payload: Vec<u8> =
            (0..bytes).map(|at| ((self.sequence as usize + at) % 251) as u8).collect();
        let rest = [0, 0, 0, 9, 0x60, flags, 1, 0, 0, 0, 0, 0, 1, 1, 1, 1];
        let mut tcp = [&[0, 80, 9, 9][..], &self.sequence.to_be_bytes(), &rest, &payload].concat();
        self.sequence = self.sequence.wrapping_add(bytes as u32);
        let addresses = vec![10; if self.is_ipv6 { 32 } else { 8 }];
        let sum = checksum(&[&addresses[..], &[0, 6], &length(tcp.len()), &tcp].concat());
        tcp[16..18].copy_from_slice(&sum);
        let inner = if self.is_ipv6 {
            [&[0x86, 0xdd, 0x60, 0, 0, 0][..], &length(tcp.len()), &[6, 64], &addresses, &tcp]
                .concat()
        } else {
            [vec![8, 0], ipv4(6, &tcp)].concat()
        };
        let vxlan = [&[8, 0, 0, 0, 0, 0, self.network, 0][..], &[2; 12], &inner].concat();
        ipv4(17, &[&[1, 1, 0x12, 0xb5][..], &length(8 + vxlan.len()), &[0, 0], &vxlan].concat())
    }
}

fn merged(packets: &[Vec<u8>]) -> Vec<(Offload, Vec<u8>)> {
    let mut merger = Merger::default();
    let mut all = Vec::new();
    let mut out = |offload, packet: &[u8]| all.push((offload, packet.to_vec()));
    packets.iter().for_each(|packet| merger.push(packet, &mut out));
    merger.flush(out);
    all
}

/// Checks the IPv4 headers of a segment, and returns it in the form of [`Stream::next`].
fn as_sent(segment: &[u8]) -> Vec<u8> {
    let (outer, udp) = segment.split_at(20 + merge::PADDING_BYTES);
    assert_eq!((checksum(outer), &outer[2..4]), ([0xff; 2], &length(segment.len())[..]));
    let mut packet = ipv4(17, udp);
    if packet[50] == 0x45 {
        assert_eq!(checksum(&packet[50..70]), [0xff; 2]);
        packet[54..56].fill(0);
        packet[60..62].fill(0);
    }
    packet
}

#[test]
fn a_stream_is_joined_up_to_the_largest_packet() {
    for is_ipv6 in [false, true] {
        let mut stream = Stream { network: 1, is_ipv6, sequence: u32::MAX - 5000 };
        let packets: Vec<_> = (0..100).map(|_| stream.next(1000, ACK)).collect();
        let kilobytes: Vec<_> =
            merged(&packets).iter().map(|(_, packet)| packet.len() / 1000).collect();
        assert_eq!(kilobytes, [65, 35]);
    }
}

#[test]
fn splitting_what_was_joined_gives_the_same_packets() {
    let mut random = StdRng::seed_from_u64(1);
    let mut stream = Stream { network: 1, is_ipv6: false, sequence: 0 };
    let mut next = |_| {
        // The sequence continues in another network, whose packets must stay apart all the same.
        match random.random_range(0..30) {
            0 => stream.network ^= 1,
            1 => stream.is_ipv6 ^= true,
            2 => stream.sequence += 101,
            3 => return stream.next(random.random_range(0..200), ACK),
            4 => return stream.next(101, ACK | PSH),
            5 => return stream.next(101, ACK | FIN),
            _ => {}
        }
        stream.next(101, ACK)
    };
    let packets: Vec<_> = (0..5000).map(&mut next).collect();
    let joined = merged(&packets);
    assert!(joined.len() < packets.len() / 2);
    let mut expected = packets.into_iter();
    for (offload, packet) in joined {
        assert_eq!(Offload::decode(&offload.encode()), Some(offload));
        Splitter::default().split(offload, &packet, |segment| {
            let segment =
                if offload == Offload::Nothing { segment.to_vec() } else { as_sent(segment) };
            assert_eq!(Some(segment), expected.next());
        });
    }
    assert_eq!(expected.next(), None);
}

#[test]
fn damaged_packets_and_wrong_offsets_do_no_harm() {
    let mut random = StdRng::seed_from_u64(2);
    for _ in 0..20_000 {
        let is_ipv6 = random.random();
        let mut packet = Stream { network: 1, is_ipv6, sequence: 0 }.next(20, ACK);
        packet[random.random_range(0..114)] = random.random();
        packet.truncate(random.random_range(0..250));
        assert_eq!(merged(std::slice::from_ref(&packet)), [(Offload::Nothing, packet.clone())]);

        let [udp, ip, tcp, size] = [40, 80, 140, 20].map(|limit| random.random_range(0..limit));
        let layout = Layout { udp: Some(udp), ip, is_ipv6, tcp };
        for offload in [
            Offload::Checksum { start: tcp, offset: size },
            Offload::Segments { layout, payload_bytes: size },
        ] {
            Splitter::default().split(offload, &packet, |part| assert!(part.len() <= packet.len()));
        }
    }
}
