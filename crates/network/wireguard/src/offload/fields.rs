//! The fields of IP, UDP and TCP that differ between the segments of one stream. Offsets count from their header.

pub(super) const IPV4_BYTES: usize = 20;
pub(super) const IPV4_LENGTH: usize = 2;
pub(super) const IPV4_ID: usize = 4;
pub(super) const IPV4_CHECKSUM: usize = 10;

pub(super) const IPV6_BYTES: usize = 40;
pub(super) const IPV6_LENGTH: usize = 4;

pub(super) const UDP_BYTES: usize = 8;
pub(super) const UDP_LENGTH: usize = 4;
pub(super) const UDP_CHECKSUM: usize = 6;

const TCP_BYTES: usize = 20;
pub(super) const TCP_SEQUENCE: usize = 4;
const TCP_DATA_OFFSET: usize = 12;
pub(super) const TCP_FLAGS: usize = 13;
pub(super) const TCP_CHECKSUM: usize = 16;

pub(super) const FIN: u8 = 0x01;
pub(super) const PSH: u8 = 0x08;
pub(super) const ACK: u8 = 0x10;
pub(super) const CWR: u8 = 0x80;

/// Where the headers of a TCP packet begin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Layout {
    /// Only a packet inside VXLAN has this header, which then follows one of IPv4.
    pub(super) udp: Option<usize>,
    pub(super) ip: usize,
    pub(super) is_ipv6: bool,
    pub(super) tcp: usize,
}

impl Layout {
    /// Where the payload begins; `None` if the headers overlap, or don't fit into the packet.
    pub(super) fn payload(&self, packet: &[u8]) -> Option<usize> {
        let tcp_bytes = usize::from(packet.get(self.tcp + TCP_DATA_OFFSET)? >> 4) * 4;
        let ip_bytes = if self.is_ipv6 { IPV6_BYTES } else { IPV4_BYTES };
        let is_valid = self.udp.is_none_or(|udp| udp >= IPV4_BYTES && udp + UDP_BYTES <= self.ip)
            && self.ip + ip_bytes <= self.tcp
            && (TCP_BYTES..=packet.len() - self.tcp).contains(&tcp_bytes);
        is_valid.then_some(self.tcp + tcp_bytes)
    }

    /// Fits the headers of IP and UDP to the packet's size, and advances the IDs of IPv4.
    pub(super) fn resize(&self, packet: &mut [u8], id_step: u16) {
        let length = packet.len();
        if let Some(udp) = self.udp {
            resize_ipv4(&mut packet[..udp], length, id_step);
            put(packet, udp + UDP_LENGTH, (length - udp) as u16);
            // IPv4 allows UDP without a checksum, and WireGuard protects every byte.
            put(packet, udp + UDP_CHECKSUM, 0);
        }
        if self.is_ipv6 {
            put(packet, self.ip + IPV6_LENGTH, (length - self.ip - IPV6_BYTES) as u16);
        } else {
            resize_ipv4(&mut packet[self.ip..self.tcp], length - self.ip, id_step);
        }
    }

    pub(super) fn sequence(&self, packet: &[u8]) -> u32 {
        let at = self.tcp + TCP_SEQUENCE;
        u32::from(get(packet, at)) << 16 | u32::from(get(packet, at + 2))
    }
}

fn resize_ipv4(header: &mut [u8], length: usize, id_step: u16) {
    put(header, IPV4_LENGTH, length as u16);
    put(header, IPV4_ID, get(header, IPV4_ID).wrapping_add(id_step));
    put(header, IPV4_CHECKSUM, 0);
    put(header, IPV4_CHECKSUM, !sum(header));
}

pub(super) fn get(bytes: &[u8], at: usize) -> u16 {
    u16::from_be_bytes([bytes[at], bytes[at + 1]])
}

pub(super) fn put(bytes: &mut [u8], at: usize, value: u16) {
    bytes[at..at + 2].copy_from_slice(&value.to_be_bytes());
}

/// The one's complement sum of RFC 1071. It may be taken over wider words, in any byte order.
pub(super) fn sum(bytes: &[u8]) -> u16 {
    let (words, rest) = bytes.as_chunks();
    let mut last = [0; 4];
    last[..rest.len()].copy_from_slice(rest);
    let value = |word: &[u8; 4]| u64::from(u32::from_ne_bytes(*word));
    u16::from_be(fold(words.iter().map(value).sum::<u64>() + value(&last)))
}

/// Adds in one's complement.
pub(super) fn add(words: &[u16]) -> u16 {
    fold(words.iter().copied().map(u64::from).sum())
}

fn fold(mut sum: u64) -> u16 {
    while sum > 0xffff {
        sum = (sum >> 16) + (sum & 0xffff);
    }
    sum as u16
}
