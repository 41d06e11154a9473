//! UDP: each client has its own socket towards the container, so that responses can be returned to the right client.

use std::collections::BTreeMap;
use std::io::{self, IoSlice, IoSliceMut};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};

use mio::net::UdpSocket;
use mio::{Interest, Token};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrIn6, recvmsg, sendmsg,
};

use super::{Context, ProxiedPort, READS_PER_TURN, SWEEP};

/// A client is dropped after this long without a datagram in either direction, as in Docker's proxy.
const SILENCE_MAX: Duration = Duration::from_secs(90);
/// If the table is full, one in this many clients is dropped. So the cost of searching for them is small for each
/// client.
const ONE_IN: usize = 8;

pub(super) struct Relay {
    ports: BTreeMap<Token, Port>,
    clients: BTreeMap<Token, Client>,
    known: BTreeMap<Flow, Token>,
    clients_max: usize,
    last_sweep: Instant,
}

struct Port {
    socket: UdpSocket,
    to: SocketAddr,
}

struct Client {
    flow: Flow,
    /// Connected to the container.
    socket: UdpSocket,
    last_active: Instant,
}

/// A client, and the host's port and address that it sends to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Flow {
    port: Token,
    client: SocketAddrV6,
    host: Ipv6Addr,
    interface: libc::c_uint,
}

impl Relay {
    pub(super) fn new(clients_max: usize) -> Self {
        Self {
            ports: BTreeMap::new(),
            clients: BTreeMap::new(),
            known: BTreeMap::new(),
            clients_max,
            last_sweep: Instant::now(),
        }
    }

    pub(super) fn add(&mut self, port: ProxiedPort, context: &mut Context) -> io::Result<Token> {
        let socket = std::net::UdpSocket::from(port.socket);
        socket.set_nonblocking(true)?;
        let mut socket = UdpSocket::from_std(socket);
        let token = context.token();
        context.watch(&mut socket, token, Interest::READABLE)?;
        self.ports.insert(token, Port { socket, to: port.to });
        Ok(token)
    }

    pub(super) fn remove(&mut self, ports: &[Token]) {
        for port in ports {
            self.ports.remove(port);
        }
        self.clients.retain(|_, client| self.ports.contains_key(&client.flow.port));
        self.known.retain(|_, token| self.clients.contains_key(token));
    }

    pub(super) fn has_clients(&self) -> bool {
        !self.clients.is_empty()
    }

    /// Forwards what a port or a client's socket has received; returns true if there is more to do than one turn
    /// allows.
    pub(super) fn take_turn(&mut self, token: Token, context: &mut Context, now: Instant) -> bool {
        if self.ports.contains_key(&token) {
            return (0..READS_PER_TURN).all(|_| self.forward_request(token, context, now));
        }
        let Some(client) = self.clients.get_mut(&token) else { return false };
        let Some(port) = self.ports.get(&client.flow.port) else { return false };
        client.last_active = now;
        (0..READS_PER_TURN).all(|_| client.forward_response(port, &mut context.buffer))
    }

    /// Drops clients that have been inactive for too long, if it is time to check.
    pub(super) fn drop_inactive(&mut self, now: Instant) {
        if now.duration_since(self.last_sweep) >= SWEEP {
            self.last_sweep = now;
            self.drop_where(|client| now.duration_since(client.last_active) >= SILENCE_MAX);
        }
    }

    fn drop_where(&mut self, is_over: impl Fn(&Client) -> bool) {
        self.clients.retain(|_, client| !is_over(client));
        self.known.retain(|_, token| self.clients.contains_key(token));
    }

    /// Forwards one datagram to the container; returns false if there is none.
    fn forward_request(&mut self, port: Token, context: &mut Context, now: Instant) -> bool {
        let Some(Port { socket, to }) = self.ports.get(&port) else { return false };
        let (length, client, destination) = match receive(socket, &mut context.buffer) {
            Ok(received) => received,
            Err(error) => return error.kind() != io::ErrorKind::WouldBlock,
        };
        let (host, interface) = destination;
        let flow = Flow { port, client, host, interface };
        let to = *to;
        let known = self.known.get(&flow).copied();
        // If no file is available for another client, its datagram is lost, as datagrams may be.
        let Some(token) = known.or_else(|| self.add_client(flow, to, context, now).ok()) else {
            return true;
        };
        if let Some(client) = self.clients.get_mut(&token) {
            client.last_active = now;
            let datagram = &context.buffer[..length];
            // The first error may belong to an earlier datagram.
            if client.socket.send(datagram).is_err() {
                let _ = client.socket.send(datagram);
            }
        }
        true
    }

    fn add_client(
        &mut self,
        flow: Flow,
        to: SocketAddr,
        context: &mut Context,
        now: Instant,
    ) -> io::Result<Token> {
        if self.clients.len() >= self.clients_max {
            self.drop_oldest();
        }
        let any = match to {
            SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
            SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
        };
        let mut socket = UdpSocket::bind(any)?;
        socket.connect(to)?;
        let token = context.token();
        context.watch(&mut socket, token, Interest::READABLE)?;
        self.clients.insert(token, Client { flow, socket, last_active: now });
        self.known.insert(flow, token);
        Ok(token)
    }

    /// Drops the clients that have been inactive for longest.
    fn drop_oldest(&mut self) {
        let mut times: Vec<Instant> = self.clients.values().map(|c| c.last_active).collect();
        let (_, youngest, _) = times.select_nth_unstable(self.clients_max / ONE_IN);
        let youngest = *youngest;
        self.drop_where(|client| client.last_active <= youngest);
    }
}

impl Client {
    /// Forwards one datagram to the client; returns false if there is none.
    fn forward_response(&self, port: &Port, buffer: &mut [u8]) -> bool {
        match self.socket.recv(buffer) {
            Ok(length) => {
                // If the kernel has no space for it, it is lost, as datagrams may be.
                let _ = send(&port.socket, &buffer[..length], &self.flow);
                true
            }
            // Any other error means that nothing listens in the container.
            Err(error) => error.kind() != io::ErrorKind::WouldBlock,
        }
    }
}

/// Receives a datagram; returns its length, its sender, and the address and interface that it was sent to.
fn receive(
    socket: &UdpSocket,
    buffer: &mut [u8],
) -> io::Result<(usize, SocketAddrV6, (Ipv6Addr, libc::c_uint))> {
    let mut parts = [IoSliceMut::new(buffer)];
    let mut space = nix::cmsg_space!(libc::in6_pktinfo);
    let flags = MsgFlags::MSG_DONTWAIT;
    let message = recvmsg::<SockaddrIn6>(socket.as_raw_fd(), &mut parts, Some(&mut space), flags)?;
    let client = message.address.ok_or(io::ErrorKind::InvalidData)?;
    let destination = message.cmsgs()?.find_map(|part| match part {
        ControlMessageOwned::Ipv6PacketInfo(info) => {
            Some((Ipv6Addr::from(info.ipi6_addr.s6_addr), info.ipi6_ifindex))
        }
        _ => None,
    });
    let destination = destination.unwrap_or((Ipv6Addr::UNSPECIFIED, 0));
    Ok((message.bytes, client.into(), destination))
}

/// Sends a datagram to a client, from the address that the client sent to.
fn send(socket: &UdpSocket, datagram: &[u8], flow: &Flow) -> io::Result<()> {
    // A multicast address can't be a sender. A link-local address needs the link's interface; others are routed.
    let host = if flow.host.is_multicast() { Ipv6Addr::UNSPECIFIED } else { flow.host };
    let source = libc::in6_pktinfo {
        ipi6_addr: libc::in6_addr { s6_addr: host.octets() },
        ipi6_ifindex: if host.is_unicast_link_local() { flow.interface } else { 0 },
    };
    let parts = [IoSlice::new(datagram)];
    let source = [ControlMessage::Ipv6PacketInfo(&source)];
    let client = SockaddrIn6::from(flow.client);
    let flags = MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_NOSIGNAL;
    sendmsg(socket.as_raw_fd(), &parts, &source, flags, Some(&client))?;
    Ok(())
}
