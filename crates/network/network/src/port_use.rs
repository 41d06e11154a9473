//! Tells whether a program of the host has a port, in the way in which the start of a container would find that out.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::AsRawFd as _;

use nix::errno::Errno;
use nix::sys::socket::{
    AddressFamily, SockFlag, SockType, SockaddrStorage, bind, setsockopt, socket, sockopt,
};

use crate::Protocol;

/// Whether the port is in use on this address, or without one on any address. Nothing listens meanwhile.
pub fn is_taken(address: Option<IpAddr>, protocol: Protocol, number: u16) -> bool {
    let is_taken_on =
        |address: IpAddr| try_binding((address, number).into(), protocol) == Err(Errno::EADDRINUSE);
    match address {
        Some(address) => is_taken_on(address),
        None => {
            is_taken_on(Ipv4Addr::UNSPECIFIED.into()) || is_taken_on(Ipv6Addr::UNSPECIFIED.into())
        }
    }
}

fn try_binding(address: SocketAddr, protocol: Protocol) -> nix::Result<()> {
    let kind = match protocol {
        Protocol::Tcp => SockType::Stream,
        Protocol::Udp => SockType::Datagram,
        Protocol::Sctp => return Err(Errno::EPROTONOSUPPORT),
    };
    let family = if address.is_ipv6() { AddressFamily::Inet6 } else { AddressFamily::Inet };
    let socket = socket(family, kind, SockFlag::SOCK_CLOEXEC, None)?;
    if address.is_ipv6() {
        setsockopt(&socket, sockopt::Ipv6V6Only, &true)?;
    }
    if protocol == Protocol::Tcp {
        // The connections of a program that has ended may still be closing.
        setsockopt(&socket, sockopt::ReuseAddr, &true)?;
    }
    bind(socket.as_raw_fd(), &SockaddrStorage::from(address))
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::net::{TcpListener, UdpSocket};

    use super::*;

    #[test]
    fn a_port_is_taken_on_its_own_address_and_on_all() -> io::Result<()> {
        let (own, other) = (IpAddr::from([127, 0, 77, 1]), IpAddr::from([127, 0, 77, 2]));
        let (tcp, udp) = (TcpListener::bind((own, 0))?, UdpSocket::bind((own, 0))?);
        for (protocol, bound) in
            [(Protocol::Tcp, tcp.local_addr()?), (Protocol::Udp, udp.local_addr()?)]
        {
            let found =
                [None, Some(own), Some(other)].map(|it| is_taken(it, protocol, bound.port()));
            assert_eq!(found, [true, true, false], "{protocol}");
        }
        Ok(())
    }
}
