//! Chooses the host port of a published port. Keeps only a table of the ports in use; the caller provides the function
//! that binds them.

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;

use nix::errno::Errno;
use serde::{Deserialize, Serialize};

/// The ports for requests that name none: the kernel's default range for outgoing connections, as in Docker.
pub const EPHEMERAL_PORTS: RangeInclusive<u16> = 32768..=60999;

/// A transport protocol that ports can be published for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// TCP
    Tcp,
    /// UDP
    Udp,
    /// SCTP
    Sctp,
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::Sctp => "sctp",
        })
    }
}

/// Parses a port with its protocol, such as `80/udp`. The default is TCP.
pub fn parse_port(text: &str) -> Option<(u16, Protocol)> {
    let (number, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let protocol = match protocol {
        "tcp" => Protocol::Tcp,
        "udp" => Protocol::Udp,
        "sctp" => Protocol::Sctp,
        _ => return None,
    };
    Some((number.parse().ok()?, protocol))
}

/// The requested host port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum HostPort {
    /// Any free port in [`EPHEMERAL_PORTS`].
    #[default]
    Ephemeral,
    /// Exactly this port.
    Fixed(u16),
    /// The first free port from the first to the last, both included.
    Range(u16, u16),
}

/// A container's port to publish.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortRequest {
    /// The port in the container.
    pub container_port: u16,
    /// Its protocol.
    pub protocol: Protocol,
    /// The host's address to publish it on; none means all, including those of IPv6.
    pub host_ip: Option<IpAddr>,
    /// The requested port on the host.
    pub host_port: HostPort,
}

impl PortRequest {
    /// The addresses to publish it on. Unless one is given, these are all of IPv4 and, if the host has IPv6, all of
    /// IPv6.
    fn addresses(&self, has_ipv6: bool) -> Vec<IpAddr> {
        match self.host_ip {
            // An IPv4-mapped IPv6 address counts as an IPv4 address, as in Docker.
            Some(address) => vec![address.to_canonical()],
            // A container's proxy does not support SCTP.
            None if has_ipv6 && self.protocol != Protocol::Sctp => {
                vec![Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()]
            }
            None => vec![Ipv4Addr::UNSPECIFIED.into()],
        }
    }
}

/// A published port on an address of family `A`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PortMapping<A = Ipv4Addr> {
    /// The port in the container.
    pub container_port: u16,
    /// Its protocol.
    pub protocol: Protocol,
    /// The host's address that it is published on; 0.0.0.0 and :: mean all of their family.
    pub host_ip: A,
    /// The port on the host; 0 if it is routed.
    pub host_port: u16,
}

impl<A: Copy> PortMapping<A> {
    /// Whether clients use the container's own address, so that the host has no port for it.
    pub fn is_routed(&self) -> bool {
        self.host_port == 0
    }

    /// The same ports on another address.
    pub(crate) fn on<B>(&self, host_ip: B) -> PortMapping<B> {
        let Self { container_port, protocol, host_port, .. } = *self;
        PortMapping { container_port, protocol, host_ip, host_port }
    }
}

/// Why a port can't be published, with Docker's messages.
#[derive(Debug, thiserror::Error)]
pub enum PortError {
    /// Another container uses it.
    #[error("Bind for {}:{} failed: port is already allocated", .0.ip(), .0.port())]
    Allocated(SocketAddr),
    /// Another program on the host uses it, or the address is not the host's.
    #[error("failed to bind host port {address}/{protocol}: {}", reason(source))]
    Bind {
        /// The address and port.
        address: SocketAddr,
        /// The protocol.
        protocol: Protocol,
        /// The kernel's error.
        source: io::Error,
    },
    /// The host's address is one of IPv4, which the container lacks.
    #[error("can't publish a port on {0}: the network has no IPv4")]
    NoIpv4(IpAddr),
    /// No port of the range is free.
    #[error("all ports are allocated")]
    Exhausted,
}

/// The ports in use by containers, on any of the host's addresses.
#[derive(Debug, Default)]
pub struct PortTable {
    taken: BTreeSet<(Protocol, u16, IpAddr)>,
    last_ephemeral: Option<u16>,
}

impl PortTable {
    /// Finds a port for a request and takes it, with the same number on all requested addresses. `bind` reserves each
    /// with the kernel; its results are returned.
    pub fn allocate<S>(
        &mut self,
        request: &PortRequest,
        has_ipv6: bool,
        mut bind: impl FnMut(SocketAddr, Protocol) -> io::Result<S>,
    ) -> Result<Vec<(PortMapping<IpAddr>, S)>, PortError> {
        let addresses = request.addresses(has_ipv6);
        let mut refusal = PortError::Exhausted;
        for host_port in self.candidates(request.host_port) {
            match self.allocate_on(&addresses, host_port, request, &mut bind) {
                Ok(allocated) => {
                    if request.host_port == HostPort::Ephemeral {
                        self.last_ephemeral = Some(host_port);
                    }
                    allocated.iter().for_each(|(mapping, _)| self.take(mapping));
                    return Ok(allocated);
                }
                Err(error) => refusal = error,
            }
        }
        Err(match request.host_port {
            HostPort::Ephemeral => PortError::Exhausted,
            HostPort::Fixed(_) | HostPort::Range(..) => refusal,
        })
    }

    /// Allocates a port on all of the addresses, or on none.
    fn allocate_on<S>(
        &self,
        addresses: &[IpAddr],
        host_port: u16,
        request: &PortRequest,
        bind: &mut impl FnMut(SocketAddr, Protocol) -> io::Result<S>,
    ) -> Result<Vec<(PortMapping<IpAddr>, S)>, PortError> {
        let PortRequest { container_port, protocol, .. } = *request;
        let taken = addresses.iter().find(|ip| self.is_taken(protocol, host_port, **ip));
        if let Some(ip) = taken {
            return Err(PortError::Allocated(SocketAddr::new(*ip, host_port)));
        }
        let bind_one = |host_ip: &IpAddr| {
            let address = SocketAddr::new(*host_ip, host_port);
            let mapping = PortMapping { container_port, protocol, host_ip: *host_ip, host_port };
            match bind(address, protocol) {
                Ok(socket) => Ok((mapping, socket)),
                Err(source) => Err(PortError::Bind { address, protocol, source }),
            }
        };
        addresses.iter().map(bind_one).collect()
    }

    /// Marks a port as taken, such as one that was allocated before a restart.
    pub fn take<A: Copy + Into<IpAddr>>(&mut self, mapping: &PortMapping<A>) {
        self.taken.insert((mapping.protocol, mapping.host_port, mapping.host_ip.into()));
    }

    /// Releases a port.
    pub fn release<A: Copy + Into<IpAddr>>(&mut self, mapping: &PortMapping<A>) {
        self.taken.remove(&(mapping.protocol, mapping.host_port, mapping.host_ip.into()));
    }

    /// The ports to try, in order. Ephemeral ones continue after the last that was allocated.
    fn candidates(&self, requested: HostPort) -> impl Iterator<Item = u16> + use<> {
        let (first, last) = match requested {
            HostPort::Fixed(port) => (port, port),
            HostPort::Range(first, last) => (first, last),
            HostPort::Ephemeral => EPHEMERAL_PORTS.into_inner(),
        };
        let start = match self.last_ephemeral {
            Some(port) if requested == HostPort::Ephemeral && port < last => port + 1,
            _ => first,
        };
        (start..=last).chain(first..start)
    }

    /// Whether a port is taken. The address that means all of a family overlaps with each of them.
    fn is_taken(&self, protocol: Protocol, port: u16, ip: IpAddr) -> bool {
        let (all, upper): (IpAddr, IpAddr) = match ip {
            IpAddr::V4(_) => (Ipv4Addr::UNSPECIFIED.into(), Ipv4Addr::BROADCAST.into()),
            IpAddr::V6(_) => (Ipv6Addr::UNSPECIFIED.into(), Ipv6Addr::from([0xff; 16]).into()),
        };
        if ip.is_unspecified() {
            self.taken.range((protocol, port, all)..=(protocol, port, upper)).next().is_some()
        } else {
            [all, ip].iter().any(|ip| self.taken.contains(&(protocol, port, *ip)))
        }
    }
}

/// The kernel's reason, worded as in its error table, which Docker prints.
fn reason(error: &io::Error) -> String {
    match error.raw_os_error() {
        Some(number) => Errno::from_raw(number).desc().to_lowercase(),
        None => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(host_ip: &str, host_port: HostPort) -> PortRequest {
        let host_ip = (!host_ip.is_empty()).then(|| host_ip.parse().expect("an address"));
        PortRequest { container_port: 80, protocol: Protocol::Tcp, host_ip, host_port }
    }

    /// Another program uses ports 9000 and 9001, and 9005 on IPv6.
    fn bind(address: SocketAddr, _: Protocol) -> io::Result<()> {
        match address.port() {
            9000..=9001 => Err(io::Error::from_raw_os_error(libc::EADDRINUSE)),
            9005 if address.is_ipv6() => Err(io::Error::from_raw_os_error(libc::EADDRINUSE)),
            _ => Ok(()),
        }
    }

    fn check(table: &mut PortTable, host_ip: &str, port: HostPort, expect: &str) {
        check_with(table, false, host_ip, port, expect);
    }

    fn check_with(
        table: &mut PortTable,
        has_ipv6: bool,
        host_ip: &str,
        port: HostPort,
        expect: &str,
    ) {
        let text = match table.allocate(&request(host_ip, port), has_ipv6, bind) {
            Ok(allocated) => {
                let shown =
                    allocated.iter().map(|(m, ())| format!("{}:{}", m.host_ip, m.host_port));
                shown.collect::<Vec<_>>().join(" ")
            }
            Err(error) => error.to_string(),
        };
        assert_eq!(text, expect, "{host_ip} {port:?}");
    }

    #[test]
    fn allocate_in_turn() {
        use HostPort::{Ephemeral, Fixed, Range};
        let table = &mut PortTable::default();
        check(table, "", Fixed(8080), "0.0.0.0:8080");
        check(table, "", Fixed(8080), "Bind for 0.0.0.0:8080 failed: port is already allocated");
        check(
            table,
            "10.0.0.1",
            Fixed(8080),
            "Bind for 10.0.0.1:8080 failed: port is already allocated",
        );
        check(table, "10.0.0.1", Fixed(8081), "10.0.0.1:8081");
        check(table, "10.0.0.2", Fixed(8081), "10.0.0.2:8081");
        check(table, "", Fixed(8081), "Bind for 0.0.0.0:8081 failed: port is already allocated");
        check(
            table,
            "",
            Fixed(9000),
            "failed to bind host port 0.0.0.0:9000/tcp: address already in use",
        );
        check(table, "", Range(9000, 9003), "0.0.0.0:9002");
        check(table, "", Range(9000, 9003), "0.0.0.0:9003");
        check(
            table,
            "",
            Range(9002, 9003),
            "Bind for 0.0.0.0:9003 failed: port is already allocated",
        );
        check(table, "", Ephemeral, "0.0.0.0:32768");
        check(table, "", Ephemeral, "0.0.0.0:32769");
    }

    #[test]
    fn address_families_share_only_the_port_number() {
        use HostPort::{Ephemeral, Fixed, Range};
        let table = &mut PortTable::default();
        let mut check = |ip: &str, port, expect: &str| check_with(table, true, ip, port, expect);
        check("", Fixed(8080), "0.0.0.0:8080 :::8080");
        check("::", Fixed(8080), "Bind for :::8080 failed: port is already allocated");
        check("::1", Fixed(8080), "Bind for ::1:8080 failed: port is already allocated");
        check("::1", Fixed(8081), "::1:8081");
        check("fd00::1", Fixed(8081), "fd00::1:8081");
        check("0.0.0.0", Fixed(8081), "0.0.0.0:8081");
        check("::ffff:10.0.0.1", Fixed(8082), "10.0.0.1:8082");
        check("::", Fixed(8082), ":::8082");
        check("", Ephemeral, "0.0.0.0:32768 :::32768");
        check("::", Fixed(32769), ":::32769");
        check("", Ephemeral, "0.0.0.0:32770 :::32770");
        let refused = "failed to bind host port [::]:9005/tcp: address already in use";
        check("", Fixed(9005), refused);
        check("", Range(9005, 9006), "0.0.0.0:9006 :::9006");
        check("0.0.0.0", Fixed(9005), "0.0.0.0:9005");
        let sctp = PortRequest { protocol: Protocol::Sctp, ..request("", Fixed(1)) };
        let allocated = table.allocate(&sctp, true, bind).expect("free");
        assert_eq!(allocated.len(), 1, "IPv4 only");
    }

    #[test]
    fn released_ephemeral_ports_are_reused_last() {
        let table = &mut PortTable::default();
        let ask = request("", HostPort::Ephemeral);
        let first = table.allocate(&ask, false, bind).expect("free");
        table.release(&first[0].0);
        check(table, "", HostPort::Ephemeral, "0.0.0.0:32769");
        check(table, "", HostPort::Fixed(32768), "0.0.0.0:32768");
    }
}
