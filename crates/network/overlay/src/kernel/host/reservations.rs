//! The daemon's sockets on published ports, so that a program or a container that asks for such a port gets an error.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV6};

use socket2::{Domain, Socket, Type};
use swarm_network::Protocol;
use swarm_network::proxy::ProxyThread;

use crate::plan::HostPort;

/// Each reservation takes a file descriptor of the daemon. Further ports work without one, except those on ::1.
const RESERVATIONS_MAX: usize = 256;

/// `None` stands for a port that could not be reserved.
#[derive(Debug, Default)]
pub(super) struct Reservations(BTreeMap<HostPort, Option<Reservation>>);

#[derive(Debug)]
enum Reservation {
    /// It does not listen. The packet rules take the traffic even if another program has bound the port, as in Docker.
    Bound { _socket: Socket },
    /// It copies the traffic to the ingress router.
    Proxied { _thread: ProxyThread },
}

impl Reservations {
    /// Keeps exactly these ports. `router` is the address to which the host translates them.
    pub(super) fn follow(&mut self, ports: &BTreeSet<HostPort>, router: IpAddr) {
        self.0.retain(|port, _| ports.contains(port));
        for port in ports {
            if self.0.len() < RESERVATIONS_MAX || port.loopback.is_some_and(|it| it.is_ipv6()) {
                self.0.entry(*port).or_insert_with(|| reserve(*port, router));
            }
        }
    }

    pub(super) fn has(&self, port: &HostPort) -> bool {
        self.0.get(port).is_some_and(Option::is_some)
    }
}

fn reserve(HostPort { port, loopback }: HostPort, router: IpAddr) -> Option<Reservation> {
    let protocols = [(port.is_tcp(), Protocol::Tcp), (port.is_udp(), Protocol::Udp)];
    let (_, protocol) = protocols.into_iter().find(|(is_it, _)| *is_it)?;
    let port = port.number;
    match loopback.unwrap_or(Ipv4Addr::UNSPECIFIED.into()) {
        IpAddr::V4(address) => bind((address, port).into(), protocol)
            .inspect_err(|error| {
                tracing::warn!(port, %error, "an ingress port may hide another program's port");
            })
            .ok(),
        IpAddr::V6(address) => {
            let from = SocketAddrV6::new(address, port, 0, 0);
            ProxyThread::start(from, protocol, (router, port).into())
                .map(|_thread| Reservation::Proxied { _thread })
                .inspect_err(|error| tracing::warn!(port, %error, "can't publish a port on ::1"))
                .ok()
        }
    }
}

fn bind(address: SocketAddr, protocol: Protocol) -> io::Result<Reservation> {
    let kind = if protocol == Protocol::Udp { Type::DGRAM } else { Type::STREAM };
    let socket = Socket::new(Domain::IPV4, kind, None)?;
    socket.bind(&address.into())?;
    Ok(Reservation::Bound { _socket: socket })
}
