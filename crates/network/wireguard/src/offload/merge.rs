//! Joins TCP segments inside VXLAN that follow each other directly. All packets keep their order.
//!
//! Like the kernel's WireGuard, this does not verify checksums: the packets have just been authenticated.

use super::Offload;
use super::fields::{
    ACK, IPV4_BYTES, IPV4_CHECKSUM, IPV4_ID, IPV4_LENGTH, IPV6_BYTES, IPV6_LENGTH, Layout, PSH,
    TCP_CHECKSUM, TCP_FLAGS, TCP_SEQUENCE, UDP_BYTES, UDP_CHECKSUM, UDP_LENGTH, add, get, put, sum,
};

const UDP: usize = IPV4_BYTES;
const VXLAN: usize = UDP + UDP_BYTES;
const ETHER_TYPE: usize = VXLAN + 8 + 12;
const IP: usize = ETHER_TYPE + 2;
/// With IPv6, and all the options that TCP can have.
const HEADERS_BYTES_MAX: usize = IP + IPV6_BYTES + 60;
/// Linux wants room for an Ethernet header before the UDP header of a joined packet, even on a TUN device. So the outer
/// IP header gets this many bytes of empty options.
pub(super) const PADDING_BYTES: usize = 16;

const PROTOCOL_TCP: u8 = 6;
const PROTOCOL_UDP: u8 = 17;
const DONT_FRAGMENT: u8 = 0x40;

#[derive(Default)]
pub(crate) struct Merger {
    first: Option<Segment>,
    /// Room for the padding, the first segment, and the payloads of the others.
    buffer: Vec<u8>,
}

impl Merger {
    /// Passes a packet to `out`, or keeps it for [`Merger::flush`] if the next one may continue it.
    pub(crate) fn push(&mut self, packet: &[u8], mut out: impl FnMut(Offload, &[u8])) {
        let Some(segment) = Segment::parse(packet) else {
            self.flush(&mut out);
            return out(Offload::Nothing, packet);
        };
        let flags = segment.layout.tcp + TCP_FLAGS;
        if self.is_continued_by(&segment) {
            self.buffer.extend_from_slice(&packet[segment.payload..]);
            self.buffer[PADDING_BYTES + flags] = packet[flags];
        } else {
            self.flush(&mut out);
            self.buffer.resize(PADDING_BYTES, 0);
            self.buffer.extend_from_slice(packet);
            self.first = Some(segment);
        }
        if packet[flags] & PSH != 0 {
            self.flush(out);
        }
    }

    /// Passes on what was kept.
    pub(crate) fn flush(&mut self, mut out: impl FnMut(Offload, &[u8])) {
        let Some(first) = self.first.take() else { return };
        if self.payload_bytes(&first) == first.payload_bytes {
            return out(Offload::Nothing, &self.buffer[PADDING_BYTES..]);
        }
        let packet = &mut self.buffer[..];
        packet.copy_within(PADDING_BYTES..PADDING_BYTES + IPV4_BYTES, 0);
        packet[IPV4_BYTES..][..PADDING_BYTES].fill(0);
        packet[0] += (PADDING_BYTES / 4) as u8;
        let tcp = first.layout.tcp + PADDING_BYTES;
        let layout =
            Layout { udp: Some(UDP + PADDING_BYTES), ip: IP + PADDING_BYTES, tcp, ..first.layout };
        layout.resize(packet, 0);

        // Both kinds of IP header end with the two addresses.
        let addresses = &packet[tcp - if layout.is_ipv6 { 32 } else { 8 }..tcp];
        let pseudo_header =
            add(&[sum(addresses), PROTOCOL_TCP.into(), (packet.len() - tcp) as u16]);
        put(packet, tcp + TCP_CHECKSUM, pseudo_header);
        out(Offload::Segments { layout, payload_bytes: first.payload_bytes }, packet);
    }

    fn is_continued_by(&self, next: &Segment) -> bool {
        let Some(first) = &self.first else { return false };
        let bytes = self.payload_bytes(first);
        next.common_headers == first.common_headers
            && next.sequence == first.sequence.wrapping_add(bytes as u32)
            && next.payload_bytes <= first.payload_bytes
            && bytes.is_multiple_of(first.payload_bytes)
            && self.buffer.len() + next.payload_bytes <= usize::from(u16::MAX)
    }

    fn payload_bytes(&self, first: &Segment) -> usize {
        self.buffer.len() - PADDING_BYTES - first.payload
    }
}

/// A packet that can be part of a larger one.
struct Segment {
    layout: Layout,
    /// Where the payload begins.
    payload: usize,
    /// Never 0.
    payload_bytes: usize,
    sequence: u32,
    /// All headers, with zeros in the fields that may differ. So the networks and addresses of two segments must match.
    common_headers: [u8; HEADERS_BYTES_MAX],
}

impl Segment {
    fn parse(packet: &[u8]) -> Option<Self> {
        let layout = find_tcp(packet)?;
        let payload = layout.payload(packet).filter(|start| *start < packet.len())?;
        if packet[layout.tcp + TCP_FLAGS] & !PSH != ACK {
            return None;
        }
        let mut common_headers = [0; HEADERS_BYTES_MAX];
        common_headers[..payload].copy_from_slice(&packet[..payload]);
        common_headers[layout.tcp + TCP_FLAGS] = 0;
        let mut clear = |header: usize, fields: &[usize]| {
            fields.iter().for_each(|field| put(&mut common_headers, header + field, 0));
        };
        let of_ipv4 = &[IPV4_LENGTH, IPV4_ID, IPV4_CHECKSUM];
        clear(0, of_ipv4);
        clear(UDP, &[UDP_LENGTH, UDP_CHECKSUM]);
        clear(IP, if layout.is_ipv6 { &[IPV6_LENGTH] } else { of_ipv4 });
        clear(layout.tcp, &[TCP_SEQUENCE, TCP_SEQUENCE + 2, TCP_CHECKSUM]);
        let sequence = layout.sequence(packet);
        Some(Self {
            layout,
            payload,
            payload_bytes: packet.len() - payload,
            sequence,
            common_headers,
        })
    }
}

/// The layout of TCP inside VXLAN, if the packet has no IP options, fragments or trailing bytes.
fn find_tcp(packet: &[u8]) -> Option<Layout> {
    let inner = packet.get(IP..)?;
    let is_vxlan =
        matches!(packet, [0x45, _, _, _, _, _, 0 | DONT_FRAGMENT, 0, _, PROTOCOL_UDP, ..])
            && usize::from(get(packet, UDP + UDP_LENGTH)) == packet.len() - UDP
            && packet[VXLAN..].starts_with(&[0x08, 0, 0, 0]);
    let (ip_bytes, length) = match (i32::from(get(packet, ETHER_TYPE)), inner) {
        // Joining loses the IDs, which only matter to packets that may be fragmented.
        (libc::ETH_P_IP, [0x45, _, _, _, _, _, DONT_FRAGMENT, 0, _, PROTOCOL_TCP, ..]) => {
            (IPV4_BYTES, usize::from(get(inner, IPV4_LENGTH)))
        }
        (libc::ETH_P_IPV6, [0x60..=0x6f, _, _, _, _, _, PROTOCOL_TCP, ..]) => {
            (IPV6_BYTES, IPV6_BYTES + usize::from(get(inner, IPV6_LENGTH)))
        }
        _ => return None,
    };
    let layout =
        Layout { udp: Some(UDP), ip: IP, is_ipv6: ip_bytes == IPV6_BYTES, tcp: IP + ip_bytes };
    (is_vxlan && length == inner.len()).then_some(layout)
}
