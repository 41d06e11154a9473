//! The header before each packet on the device: Linux's `struct virtio_net_hdr_v1_hash_tunnel`, in little endian.

use super::fields::{Layout, TCP_CHECKSUM};

/// A kernel that knows only the first fields skips the others.
pub(crate) const HEADER_BYTES: usize = 24;

const FLAGS: usize = 0;
const GSO_TYPE: usize = 1;
const GSO_SIZE: usize = 4;
const CHECKSUM_START: usize = 6;
const CHECKSUM_OFFSET: usize = 8;
const OUTER_TRANSPORT: usize = 20;
const INNER_NETWORK: usize = 22;

const NEEDS_CHECKSUM: u8 = 1;

const GSO_NONE: u8 = 0;
const GSO_TCPV4: u8 = 1;
const GSO_TCPV6: u8 = 4;
const GSO_UDP_TUNNEL_IPV4: u8 = 0x20;

/// The work that is left to do on a packet. An unfinished checksum field holds the sum of the pseudo-header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Offload {
    Nothing,
    /// The checksum of everything from `start` belongs `offset` bytes after it.
    Checksum {
        start: usize,
        offset: usize,
    },
    /// The packet stands for TCP segments with this much payload. The last one may have less.
    Segments {
        layout: Layout,
        payload_bytes: usize,
    },
}

impl Offload {
    /// `None` for work that the device has not offered to do, or that the tunnel's IPv4 has no use for.
    pub(crate) fn decode(header: &[u8; HEADER_BYTES]) -> Option<Self> {
        let field = |at: usize| usize::from(u16::from_le_bytes([header[at], header[at + 1]]));
        let start = field(CHECKSUM_START);
        let is_in_tunnel = header[GSO_TYPE] & GSO_UDP_TUNNEL_IPV4 != 0;
        match (header[GSO_TYPE] & !GSO_UDP_TUNNEL_IPV4, header[FLAGS] & NEEDS_CHECKSUM) {
            (GSO_NONE, 0) => Some(Self::Nothing),
            (GSO_NONE, _) => Some(Self::Checksum { start, offset: field(CHECKSUM_OFFSET) }),
            (kind @ (GSO_TCPV4 | GSO_TCPV6), NEEDS_CHECKSUM) => {
                let layout = Layout {
                    udp: is_in_tunnel.then(|| field(OUTER_TRANSPORT)),
                    ip: if is_in_tunnel { field(INNER_NETWORK) } else { 0 },
                    is_ipv6: kind == GSO_TCPV6,
                    tcp: start,
                };
                Some(Self::Segments { layout, payload_bytes: field(GSO_SIZE) })
            }
            _ => None,
        }
    }

    pub(crate) fn encode(self) -> [u8; HEADER_BYTES] {
        let mut header = [0; HEADER_BYTES];
        let fields: &[(usize, usize)] = match self {
            Self::Nothing => return header,
            Self::Checksum { start, offset } => {
                &[(CHECKSUM_START, start), (CHECKSUM_OFFSET, offset)]
            }
            Self::Segments { layout, payload_bytes } => {
                let kind = if layout.is_ipv6 { GSO_TCPV6 } else { GSO_TCPV4 };
                header[GSO_TYPE] = kind | layout.udp.map_or(0, |_| GSO_UDP_TUNNEL_IPV4);
                &[
                    (GSO_SIZE, payload_bytes),
                    (CHECKSUM_START, layout.tcp),
                    (CHECKSUM_OFFSET, TCP_CHECKSUM),
                    (OUTER_TRANSPORT, layout.udp.unwrap_or(0)),
                    (INNER_NETWORK, layout.ip),
                ]
            }
        };
        header[FLAGS] = NEEDS_CHECKSUM;
        for &(at, value) in fields {
            header[at..at + 2].copy_from_slice(&(value as u16).to_le_bytes());
        }
        header
    }
}
