//! Published ports that the kernel can't translate: those on IPv6, since most containers only have IPv4, and all of a
//! bridge without packet rules. A small process per container copies their traffic.
//! That process lives as long as the container, whether or not a daemon is running.
//!
//! The daemon opens the sockets ([`listen`]), so that a container does not start if one of its ports is taken. The
//! process receives them and calls [`serve`], which uses one thread and one buffer, and blocks on no connection. Data
//! that one side does not accept stays in the other side's socket. So a slow reader slows down its writer, and costs no
//! memory here.

mod listen;
mod tcp;
mod udp;

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use mio::event::{Event, Source};
use mio::{Events, Interest, Poll, Registry, Token};

use crate::Protocol;

pub(crate) use listen::{is_ipv6_available, listen};

/// The limit of simultaneous connections, over all ports of a container; further ones wait until one ends. Each uses
/// two sockets.
pub(crate) const CONNECTIONS_MAX: usize = 16 * 1024;
/// The limit of UDP clients, over all ports of a container; a new one replaces the longest inactive ones. Each uses a
/// socket.
const UDP_CLIENTS_MAX: usize = 4 * 1024;
/// The number of open files that these limits require.
pub const OPEN_FILES_MAX: u64 = 48 * 1024;
/// The size of the largest datagram, and how much of a connection is copied at a time.
const BUFFER_BYTES: usize = 64 * 1024;
/// How many times a source is read before others get their turn.
const READS_PER_TURN: usize = 16;
/// How often to check for inactive UDP clients, while there are any.
const SWEEP: Duration = Duration::from_secs(10);
/// How long to wait before accepting connections again, if the kernel had no files or memory for them.
const ACCEPT_AGAIN: Duration = Duration::from_secs(1);
const EVENTS_AT_ONCE: usize = 128;
/// The connection that ends when the container does, or the sockets of the node's relay for daemons.
const CONTROL: Token = Token(0);

/// A port to serve: a socket on the host, and the destination of its traffic in the container.
#[derive(Debug)]
pub struct ProxiedPort {
    /// TCP or UDP.
    pub protocol: Protocol,
    /// A listening TCP socket, or a bound UDP socket on IPv6.
    pub socket: OwnedFd,
    /// The container's address and port.
    pub to: SocketAddr,
}

/// Serves the ports until the other end of `container` sends data or closes. The container's shim does both when the
/// container ends.
pub fn serve(ports: Vec<ProxiedPort>, container: UnixStream) -> io::Result<()> {
    serve_within(ports, container, CONNECTIONS_MAX)
}

fn serve_within(
    ports: Vec<ProxiedPort>,
    container: UnixStream,
    connections_max: usize,
) -> io::Result<()> {
    let mut copier = Copier::new(connections_max)?;
    container.set_nonblocking(true)?;
    let mut container = mio::net::UnixStream::from_std(container);
    copier.watch_control(&mut container)?;
    for port in ports {
        copier.add(port)?;
    }
    while !copier.take_turn(None)? {}
    copier.tcp.finish(&mut copier.context);
    Ok(())
}

/// The event loop that copies the traffic of ports.
pub(crate) struct Copier {
    poll: Poll,
    events: Events,
    context: Context,
    tcp: tcp::Relay,
    udp: udp::Relay,
    /// Sources with more data than one turn handles. Events report only changes, so there will not be another one for
    /// them.
    unfinished: BTreeSet<Token>,
}

impl Copier {
    pub(crate) fn new(connections_max: usize) -> io::Result<Self> {
        let poll = Poll::new()?;
        Ok(Self {
            context: Context::new(poll.registry().try_clone()?),
            poll,
            events: Events::with_capacity(EVENTS_AT_ONCE),
            tcp: tcp::Relay::new(connections_max),
            udp: udp::Relay::new(UDP_CLIENTS_MAX),
            unfinished: BTreeSet::new(),
        })
    }

    /// Makes [`Copier::take_turn`] report when this source becomes readable.
    pub(crate) fn watch_control(&self, source: &mut impl Source) -> io::Result<()> {
        self.context.watch(source, CONTROL, Interest::READABLE)
    }

    /// Returns the port's handle.
    pub(crate) fn add(&mut self, port: ProxiedPort) -> io::Result<Token> {
        match port.protocol {
            Protocol::Tcp => self.tcp.add(port, &mut self.context),
            Protocol::Udp => self.udp.add(port, &mut self.context),
            Protocol::Sctp => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    /// Closes ports. Their TCP connections stay.
    pub(crate) fn remove(&mut self, ports: &[Token]) {
        self.tcp.remove(ports);
        self.udp.remove(ports);
    }

    pub(crate) fn has_connections(&self) -> bool {
        self.tcp.has_connections()
    }

    /// Waits for events, at most for `patience`, and handles them. Returns whether a source of control is readable.
    pub(crate) fn take_turn(&mut self, patience: Option<Duration>) -> io::Result<bool> {
        let Self { poll, events, context, tcp, udp, unfinished } = self;
        let timeout = if !unfinished.is_empty() {
            Some(Duration::ZERO)
        } else if tcp.has_waiting() {
            Some(ACCEPT_AGAIN)
        } else {
            udp.has_clients().then_some(SWEEP)
        };
        match poll.poll(events, timeout.into_iter().chain(patience).min()) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            polled => polled?,
        }
        let mut ready = std::mem::take(unfinished);
        ready.extend(events.iter().map(Event::token));
        let has_control = ready.remove(&CONTROL);
        let now = Instant::now();
        let has_more =
            |token: &Token| tcp.take_turn(*token, context) || udp.take_turn(*token, context, now);
        *unfinished = ready.into_iter().filter(has_more).collect();
        tcp.accept_waiting(context);
        udp.drop_inactive(now);
        Ok(has_control)
    }
}

/// What both protocols use.
struct Context {
    registry: Registry,
    last_token: usize,
    buffer: Box<[u8]>,
}

impl Context {
    fn new(registry: Registry) -> Self {
        let buffer = vec![0; BUFFER_BYTES].into_boxed_slice();
        Self { registry, last_token: CONTROL.0, buffer }
    }

    /// Returns a token that was never used before, so that a late event can't be taken for another source's.
    fn token(&mut self) -> Token {
        self.last_token += 1;
        Token(self.last_token)
    }

    fn watch(&self, source: &mut impl Source, token: Token, interest: Interest) -> io::Result<()> {
        self.registry.register(source, token, interest)
    }
}

#[cfg(test)]
mod tests;
