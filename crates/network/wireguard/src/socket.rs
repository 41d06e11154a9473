//! The UDP socket. Datagrams of one size to or from one peer cross the kernel's stack as one batch (GSO and GRO).

use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::os::fd::AsRawFd;

use nix::libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt,
    sockopt,
};
use socket2::{Domain, Type};
use tokio::io::unix::AsyncFd;

use crate::config::DATAGRAM_BYTES_MAX;
use crate::{Config, sys};

/// The kernel's buffer in each direction: about 30 ms of traffic at 1 Gbit/s, for when the process is not scheduled.
const BUFFER_BYTES: usize = 4 << 20;
/// The most datagrams that every kernel accepts in one batch.
const SEGMENTS_MAX: usize = 64;

/// A socket for IPv4 and IPv6.
pub(crate) struct Socket {
    pub(crate) file: AsyncFd<UdpSocket>,
    pub(crate) port: u16,
    /// As in [`Config`].
    pub(crate) source: Option<IpAddr>,
    has_ipv6: bool,
}

/// Datagrams that were read together.
pub(crate) struct Received {
    pub(crate) from: SocketAddr,
    pub(crate) bytes: usize,
    /// The size of each; the last may be shorter. Never 0.
    pub(crate) segment_bytes: usize,
}

/// Datagrams that wait to be sent together.
#[derive(Default)]
pub(crate) struct Batch {
    to: Option<SocketAddr>,
    /// The size of each; the last may be shorter.
    segment_bytes: usize,
    bytes: Vec<u8>,
}

impl Socket {
    pub(crate) fn bind(config: &Config) -> io::Result<Self> {
        Self::open(config.port).map_err(|error| config.port_error(&error))
    }

    fn open(port: u16) -> io::Result<Self> {
        let (socket, address) = match socket2::Socket::new(Domain::IPV6, Type::DGRAM, None) {
            Ok(socket) => {
                socket.set_only_v6(false)?;
                (socket, SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)))
            }
            // The kernel has no IPv6.
            Err(_) => {
                let socket = socket2::Socket::new(Domain::IPV4, Type::DGRAM, None)?;
                (socket, SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)))
            }
        };
        socket.bind(&address.into())?;
        socket.set_nonblocking(true)?;
        // These only add speed.
        let _ = setsockopt(&socket, sockopt::RcvBufForce, &BUFFER_BYTES);
        let _ = setsockopt(&socket, sockopt::SndBufForce, &BUFFER_BYTES);
        let _ = setsockopt(&socket, sockopt::UdpGroSegment, &true);
        let file = sys::watch(socket.into())?;
        Ok(Self { file, port, source: None, has_ipv6: address.is_ipv6() })
    }

    pub(crate) fn receive(&self, buffer: &mut [u8]) -> io::Result<Received> {
        let mut control = [0; 64];
        let mut buffers = [IoSliceMut::new(buffer)];
        let file = self.file.as_raw_fd();
        let flags = MsgFlags::empty();
        let message = recvmsg::<SockaddrStorage>(file, &mut buffers, Some(&mut control), flags)?;
        let segment_bytes = message.cmsgs()?.find_map(|control| match control {
            ControlMessageOwned::UdpGroSegments(size) => usize::try_from(size).ok(),
            _ => None,
        });
        let from = message.address.and_then(|from| match from.as_sockaddr_in6() {
            Some(from) => Some(SocketAddr::new(from.ip().to_canonical(), from.port())),
            None => from.as_sockaddr_in().map(|from| SocketAddr::from((from.ip(), from.port()))),
        });
        Ok(Received {
            from: from.ok_or(io::ErrorKind::InvalidData)?,
            bytes: message.bytes,
            segment_bytes: segment_bytes.unwrap_or(message.bytes).max(1),
        })
    }

    /// Adds a datagram to the batch. Sends the batch first if the datagram does not fit in.
    pub(crate) fn send(&self, batch: &mut Batch, to: SocketAddr, datagram: &[u8]) {
        if !batch.accepts(to, datagram.len()) {
            self.flush(batch);
            (batch.to, batch.segment_bytes) = (Some(to), datagram.len());
        }
        batch.bytes.extend_from_slice(datagram);
    }

    /// Sends the batch. Like a router, drops what can't be sent.
    pub(crate) fn flush(&self, batch: &mut Batch) {
        let to = match batch.to.take() {
            Some(SocketAddr::V4(to)) if self.has_ipv6 => {
                (to.ip().to_ipv6_mapped(), to.port()).into()
            }
            Some(to) => to,
            None => return,
        };
        let size = batch.segment_bytes as u16;
        let send_at_once =
            || self.send_to(to, &batch.bytes, Some(ControlMessage::UdpGsoSegments(&size)));
        // The kernel refuses a batch whose datagrams exceed the path's MTU, but fragments single ones.
        if batch.bytes.len() == batch.segment_bytes || send_at_once().is_err() {
            for datagram in batch.bytes.chunks(batch.segment_bytes) {
                let _ = self.send_to(to, datagram, None);
            }
        }
        batch.bytes.clear();
    }

    fn send_to(
        &self,
        to: SocketAddr,
        bytes: &[u8],
        segments: Option<ControlMessage<'_>>,
    ) -> nix::Result<usize> {
        let send = |source: Option<ControlMessage<'_>>| {
            let control: Vec<_> = segments.into_iter().chain(source).collect();
            let to = SockaddrStorage::from(to);
            sendmsg(
                self.file.as_raw_fd(),
                &[IoSlice::new(bytes)],
                &control,
                MsgFlags::empty(),
                Some(&to),
            )
        };
        match (self.source, to.ip().to_canonical()) {
            (Some(IpAddr::V4(source)), IpAddr::V4(_)) => {
                let source = in_addr { s_addr: source.to_bits().to_be() };
                let info = in_pktinfo { ipi_ifindex: 0, ipi_spec_dst: source, ipi_addr: source };
                send(Some(ControlMessage::Ipv4PacketInfo(&info)))
            }
            (Some(IpAddr::V6(source)), IpAddr::V6(_)) => {
                let source = in6_addr { s6_addr: source.octets() };
                let info = in6_pktinfo { ipi6_ifindex: 0, ipi6_addr: source };
                send(Some(ControlMessage::Ipv6PacketInfo(&info)))
            }
            _ => send(None),
        }
    }
}

impl Batch {
    fn accepts(&self, to: SocketAddr, bytes: usize) -> bool {
        self.to == Some(to)
            && bytes <= self.segment_bytes
            && self.bytes.len().is_multiple_of(self.segment_bytes)
            && self.bytes.len() < self.segment_bytes * SEGMENTS_MAX
            && self.bytes.len() + bytes <= DATAGRAM_BYTES_MAX
    }
}
