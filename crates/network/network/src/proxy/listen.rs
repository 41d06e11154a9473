//! The sockets of published ports on IPv6, as the proxy needs them.

use std::io;
use std::net::{Ipv6Addr, SocketAddrV6, UdpSocket};
use std::os::fd::{AsRawFd, OwnedFd};

use nix::errno::Errno;
use nix::sys::socket::{
    AddressFamily, Backlog, SockFlag, SockType, SockaddrIn6, bind, setsockopt, socket, sockopt,
};

use crate::Protocol;

/// How many seconds a client may be silent before the kernel probes it, and how many seconds later it probes again. The
/// container can't detect a lost client by itself, since its connection ends at the proxy.
const KEEPALIVE_SECONDS: u32 = 15;
/// How many connections can wait to be accepted. The kernel has its own limit (`net.core.somaxconn`).
const BACKLOG: i32 = 4096;

/// Whether the host has IPv6: the kernel may lack it, or an administrator may have disabled it.
pub(crate) fn is_ipv6_available() -> bool {
    UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).is_ok()
}

/// Opens a port on IPv6 only, so that the same port on IPv4 remains independent. A mapped address opens it on IPv4 only.
pub(crate) fn listen(address: SocketAddrV6, protocol: Protocol) -> io::Result<OwnedFd> {
    let kind = match protocol {
        Protocol::Tcp => SockType::Stream,
        Protocol::Udp => SockType::Datagram,
        Protocol::Sctp => return Err(Errno::EPROTONOSUPPORT.into()),
    };
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let socket = socket(AddressFamily::Inet6, kind, flags, None)?;
    setsockopt(&socket, sockopt::Ipv6V6Only, &address.ip().to_ipv4_mapped().is_none())?;
    if protocol == Protocol::Tcp {
        // Connections of the previous container may still be closing.
        setsockopt(&socket, sockopt::ReuseAddr, &true)?;
        // Accepted connections inherit these.
        setsockopt(&socket, sockopt::KeepAlive, &true)?;
        setsockopt(&socket, sockopt::TcpKeepIdle, &KEEPALIVE_SECONDS)?;
        setsockopt(&socket, sockopt::TcpKeepInterval, &KEEPALIVE_SECONDS)?;
    } else {
        // Responses must come from the address that the request was sent to.
        setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)?;
    }
    bind(socket.as_raw_fd(), &SockaddrIn6::from(address))?;
    if protocol == Protocol::Tcp {
        nix::sys::socket::listen(&socket, Backlog::new(BACKLOG)?)?;
    }
    Ok(socket)
}
