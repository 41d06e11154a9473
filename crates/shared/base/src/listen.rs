//! Listens as Go does: a socket for all IPv4 addresses also accepts IPv6, if the kernel supports it. IPv4 peers then
//! have mapped addresses (`::ffff:10.0.0.1`).

use std::io;
use std::net::{Ipv6Addr, SocketAddr, TcpListener, UdpSocket};

use socket2::{Domain, Protocol, Socket, Type};

/// Length of the queue of connections to accept, as in the standard library.
const BACKLOG: i32 = 4096;

/// Opens a non-blocking TCP listener.
///
/// # Errors
/// I/O errors, for example if the port is in use.
pub fn listen_tcp(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = bind(address, Type::STREAM, Protocol::TCP)?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

/// Opens a non-blocking UDP socket.
///
/// # Errors
/// Same as [`listen_tcp`].
pub fn listen_udp(address: SocketAddr) -> io::Result<UdpSocket> {
    bind(address, Type::DGRAM, Protocol::UDP).map(Into::into)
}

fn bind(address: SocketAddr, kind: Type, protocol: Protocol) -> io::Result<Socket> {
    if address.ip().is_unspecified() {
        let both = SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), address.port());
        match bind_one(both, kind, protocol) {
            // The kernel has no IPv6: use IPv4 only.
            Err(error) if is_without_ipv6(&error) => {}
            bound => return bound,
        }
    }
    bind_one(address, kind, protocol)
}

fn is_without_ipv6(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EAFNOSUPPORT | libc::EADDRNOTAVAIL))
}

fn bind_one(address: SocketAddr, kind: Type, protocol: Protocol) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), kind, Some(protocol))?;
    if address.is_ipv6() {
        socket.set_only_v6(!address.ip().is_unspecified())?;
    }
    if kind == Type::STREAM {
        // A restarted daemon can bind its port while old connections are still in TIME_WAIT.
        socket.set_reuse_address(true)?;
    }
    socket.bind(&address.into())?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;

    use super::*;

    #[test]
    fn unspecified_address_covers_both_families() {
        for (address, reachable) in [
            ("0.0.0.0:0", [true, true]),
            ("[::]:0", [true, true]),
            ("127.0.0.1:0", [true, false]),
            ("[::1]:0", [false, true]),
        ] {
            let listener = match listen_tcp(address.parse().expect("an address")) {
                // This machine has no IPv6.
                Err(error) if is_without_ipv6(&error) => continue,
                listener => listener.expect("a port"),
            };
            let has_ipv6 = TcpListener::bind("[::1]:0").is_ok();
            let port = listener.local_addr().expect("its address").port();
            let found = ["127.0.0.1", "::1"].map(|host| TcpStream::connect((host, port)).is_ok());
            assert_eq!(found, [reachable[0], reachable[1] && has_ipv6], "{address}");
        }
    }
}
