//! TCP connections: each uses two sockets, and what one receives is sent on the other.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::{Shutdown, SocketAddr};
use std::os::fd::AsRawFd;

use mio::net::{TcpListener, TcpStream};
use mio::{Interest, Token};
use nix::sys::socket::{MsgFlags, recv, setsockopt, sockopt};

use super::{Context, ProxiedPort, READS_PER_TURN};

/// Enough turns for all data that the container's and the client's sockets can hold.
const LAST_TURNS_MAX: usize = 64;

pub(super) struct Relay {
    listeners: BTreeMap<Token, Listener>,
    connections: BTreeMap<Token, Connection>,
    connections_max: usize,
    /// Whether connections may be waiting for which there will not be another event.
    has_waiting: bool,
}

struct Listener {
    socket: TcpListener,
    to: SocketAddr,
}

struct Connection {
    client: TcpStream,
    container: TcpStream,
    /// Whether the container has accepted the connection.
    is_established: bool,
    /// Whether the client has stopped sending, or the container has stopped receiving. `response_done` is the same for
    /// the other direction.
    request_done: bool,
    response_done: bool,
}

impl Relay {
    pub(super) fn new(connections_max: usize) -> Self {
        Self {
            listeners: BTreeMap::new(),
            connections: BTreeMap::new(),
            connections_max,
            has_waiting: false,
        }
    }

    pub(super) fn add(&mut self, port: ProxiedPort, context: &mut Context) -> io::Result<Token> {
        let listener = std::net::TcpListener::from(port.socket);
        listener.set_nonblocking(true)?;
        let mut socket = TcpListener::from_std(listener);
        let token = context.token();
        context.watch(&mut socket, token, Interest::READABLE)?;
        self.listeners.insert(token, Listener { socket, to: port.to });
        Ok(token)
    }

    pub(super) fn remove(&mut self, ports: &[Token]) {
        for port in ports {
            self.listeners.remove(port);
        }
    }

    pub(super) fn has_connections(&self) -> bool {
        !self.connections.is_empty()
    }

    pub(super) fn has_waiting(&self) -> bool {
        self.has_waiting
    }

    /// Handles an event of a listener or a connection; returns true if there is more to do than one turn allows.
    pub(super) fn take_turn(&mut self, token: Token, context: &mut Context) -> bool {
        if self.listeners.contains_key(&token) {
            self.accept(token, context);
            return false;
        }
        let Some(connection) = self.connections.get_mut(&token) else { return false };
        let has_more = connection.copy(&mut context.buffer);
        if connection.is_done() {
            self.connections.remove(&token);
        }
        has_more
    }

    /// Accepts connections that had to wait, up to the limit.
    pub(super) fn accept_waiting(&mut self, context: &mut Context) {
        if self.has_waiting && self.connections.len() < self.connections_max {
            self.has_waiting = false;
            let listeners: Vec<Token> = self.listeners.keys().copied().collect();
            listeners.into_iter().for_each(|token| self.accept(token, context));
        }
    }

    /// Forwards the container's last data, as far as the clients accept it without delay.
    pub(super) fn finish(&mut self, context: &mut Context) {
        self.listeners.clear();
        for connection in self.connections.values_mut() {
            let _ = (0..LAST_TURNS_MAX).all(|_| connection.copy(&mut context.buffer));
        }
    }

    fn accept(&mut self, token: Token, context: &mut Context) {
        let Some(listener) = self.listeners.get(&token) else { return };
        while self.connections.len() < self.connections_max {
            match listener.socket.accept() {
                Ok((client, _)) => {
                    // If no socket is available for the container's side, the client is disconnected.
                    if let Ok((token, connection)) = Connection::open(client, listener.to, context)
                    {
                        self.connections.insert(token, connection);
                    }
                }
                Err(error) => match error.kind() {
                    io::ErrorKind::WouldBlock => return,
                    io::ErrorKind::Interrupted | io::ErrorKind::ConnectionAborted => {}
                    // Out of files or memory.
                    _ => break,
                },
            }
        }
        self.has_waiting = true;
    }
}

impl Connection {
    fn open(
        mut client: TcpStream,
        to: SocketAddr,
        context: &mut Context,
    ) -> io::Result<(Token, Self)> {
        let mut container = TcpStream::connect(to)?;
        // The writer decides which data is sent together.
        client.set_nodelay(true)?;
        container.set_nodelay(true)?;
        let token = context.token();
        let both = Interest::READABLE | Interest::WRITABLE;
        context.watch(&mut client, token, both)?;
        context.watch(&mut container, token, both)?;
        let connection = Self {
            client,
            container,
            is_established: false,
            request_done: false,
            response_done: false,
        };
        Ok((token, connection))
    }

    fn is_done(&self) -> bool {
        self.request_done && self.response_done
    }

    /// Copies in both directions; returns true if there is more to do than one turn allows.
    fn copy(&mut self, buffer: &mut [u8]) -> bool {
        if !self.is_established && !self.check_established() {
            return false;
        }
        loop {
            let before = (self.request_done, self.response_done);
            let mut has_more = false;
            for (is_done, from, to) in [
                (&mut self.request_done, &self.client, &self.container),
                (&mut self.response_done, &self.container, &self.client),
            ] {
                if *is_done {
                    continue;
                }
                match copy(from, to, buffer) {
                    Copied::Blocked => {}
                    Copied::Partly => has_more = true,
                    Copied::Finished => {
                        *is_done = true;
                        // The other direction continues. If the receiver is gone, it needs no notice.
                        let _ = to.shutdown(Shutdown::Write);
                    }
                }
            }
            // A direction may have ended because one side is gone. No event will report that for the other direction,
            // so check it now.
            if before == (self.request_done, self.response_done) || self.is_done() {
                return has_more && !self.is_done();
            }
        }
    }

    /// Whether the container has accepted the connection. If it has refused, resets the client's connection, as would
    /// happen without a proxy.
    fn check_established(&mut self) -> bool {
        let refused = matches!(self.container.take_error(), Ok(Some(_)) | Err(_));
        if refused {
            let at_once = libc::linger { l_onoff: 1, l_linger: 0 };
            let _ = setsockopt(&self.client, sockopt::Linger, &at_once);
            (self.request_done, self.response_done) = (true, true);
            return false;
        }
        self.is_established = self.container.peer_addr().is_ok();
        self.is_established
    }
}

enum Copied {
    /// One side has no data, or the other accepts none. An event will report when that changes.
    Blocked,
    /// There may be more.
    Partly,
    /// No more data will come, or the receiver is gone.
    Finished,
}

/// Copies what one socket has received, as far as the other accepts it. The rest stays in the socket.
fn copy(from: &TcpStream, mut to: &TcpStream, buffer: &mut [u8]) -> Copied {
    for _ in 0..READS_PER_TURN {
        let received = match from.peek(buffer) {
            Ok(0) => return Copied::Finished,
            Ok(received) => received,
            Err(error) => match error.kind() {
                io::ErrorKind::WouldBlock => return Copied::Blocked,
                io::ErrorKind::Interrupted => continue,
                _ => return Copied::Finished,
            },
        };
        let sent = match to.write(&buffer[..received]) {
            Ok(sent) => sent,
            Err(error) => match error.kind() {
                io::ErrorKind::WouldBlock => return Copied::Blocked,
                io::ErrorKind::Interrupted => continue,
                _ => return Copied::Finished,
            },
        };
        if discard(from, &mut buffer[..sent]).is_err() {
            return Copied::Finished;
        }
    }
    Copied::Partly
}

/// Removes data that has been copied from a socket. The kernel does this without copying it again (tcp(7)).
fn discard(from: &TcpStream, mut seen: &mut [u8]) -> io::Result<()> {
    while !seen.is_empty() {
        match recv(from.as_raw_fd(), seen, MsgFlags::MSG_TRUNC) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(count) => seen = &mut seen[count..],
            Err(nix::errno::Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}
