//! The daemon's sockets on published ports of IPv4, so that a program or a container that asks for such a port gets an error.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use socket2::{Domain, Socket, Type};
use swarm_network::Protocol;

use crate::plan::HostPort;

/// Each reservation takes a file descriptor of the daemon. Further ports work without one.
const RESERVATIONS_MAX: usize = 256;

/// `None` stands for a port that could not be reserved. The sockets don't listen. The packet rules take the traffic even if
/// another program has bound the port, as in Docker.
#[derive(Debug, Default)]
pub(super) struct Reservations(BTreeMap<HostPort, Option<Socket>>);

impl Reservations {
    /// Keeps exactly these ports.
    pub(super) fn follow(&mut self, ports: &BTreeSet<HostPort>) {
        self.0.retain(|port, _| ports.contains(port));
        for port in ports {
            if self.0.len() < RESERVATIONS_MAX {
                self.0.entry(*port).or_insert_with(|| reserve(*port));
            }
        }
    }

    pub(super) fn has(&self, port: &HostPort) -> bool {
        self.0.get(port).is_some_and(Option::is_some)
    }
}

fn reserve(HostPort { port, loopback, .. }: HostPort) -> Option<Socket> {
    let address = Some(loopback.unwrap_or(Ipv4Addr::UNSPECIFIED.into())).filter(IpAddr::is_ipv4)?;
    bind((address, port.number).into(), port.socket_protocol()?)
        .inspect_err(|error| {
            let port = port.number;
            tracing::warn!(port, %error, "an ingress port may hide another program's port");
        })
        .ok()
}

fn bind(address: SocketAddr, protocol: Protocol) -> io::Result<Socket> {
    let kind = if protocol == Protocol::Udp { Type::DGRAM } else { Type::STREAM };
    let socket = Socket::new(Domain::IPV4, kind, None)?;
    socket.bind(&address.into())?;
    Ok(socket)
}
