//! The connection to a receiver of logs. It blocks, and is opened again after an error.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, TcpStream, ToSocketAddrs, UdpSocket};
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::{ClientConfig, ClientConnection, StreamOwned};
use rustls_pki_types::ServerName;
use swarm_base::error::go_text;

use super::address::{Address, HostPort};
use super::tls::Tls;

/// How long connecting and the TLS handshake may take each. The start of a container waits for them.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a TLS server may take to close its side.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);
/// How much is read from it meanwhile: session tickets, at most.
const CLOSE_BYTES_MAX: u64 = 64 * 1024;

/// A receiver, and the connection to it if there is one.
pub(super) struct Link {
    address: Address,
    tls: Option<Arc<ClientConfig>>,
    connection: Option<Connection>,
    pub(super) read_timeout: Option<Duration>,
    pub(super) write_timeout: Option<Duration>,
}

enum Connection {
    Tcp(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
    Udp(UdpSocket),
    Unix(UnixStream),
    UnixDatagram(UnixDatagram),
}

impl Link {
    pub(super) fn new(address: Address, tls: Option<&Tls>) -> io::Result<Self> {
        let tls = tls.map(Tls::config).transpose()?;
        Ok(Self { address, tls, connection: None, read_timeout: None, write_timeout: None })
    }

    /// Connects, unless there is a connection.
    pub(super) fn connect(&mut self) -> io::Result<()> {
        if self.connection.is_none() {
            self.connection = Some(match &self.address {
                Address::Tcp(target) => self.dial_tcp(target)?,
                Address::Udp(target) => dial("udp", target, dial_udp)?,
                Address::Unix(path) => self.dial_unix(path).map_err(|error| {
                    io::Error::other(format!(
                        "dial unix {}: connect: {}",
                        path.display(),
                        go_text(&error)
                    ))
                })?,
            });
        }
        Ok(())
    }

    pub(super) fn disconnect(&mut self) {
        // Closing a socket with unread data resets the connection, and the server may then lose the last lines.
        if let Some(Connection::Tls(mut stream)) = self.connection.take() {
            let _ = stream.sock.set_write_timeout(Some(CLOSE_TIMEOUT));
            let _ = stream.sock.set_read_timeout(Some(CLOSE_TIMEOUT));
            stream.conn.send_close_notify();
            let _ = stream.flush();
            let _ = stream.sock.shutdown(Shutdown::Write);
            let _ = io::copy(&mut (&stream.sock).take(CLOSE_BYTES_MAX), &mut io::sink());
        }
    }

    /// Sends the bytes, as one datagram if the socket has no stream.
    pub(super) fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.connect()?;
        let sent = match &mut self.connection {
            Some(Connection::Tcp(stream)) => stream.write_all(bytes),
            Some(Connection::Tls(stream)) => stream.write_all(bytes).and_then(|()| stream.flush()),
            Some(Connection::Udp(socket)) => socket.send(bytes).map(drop),
            Some(Connection::Unix(stream)) => stream.write_all(bytes),
            Some(Connection::UnixDatagram(socket)) => socket.send(bytes).map(drop),
            None => Err(io::ErrorKind::NotConnected.into()),
        };
        sent.inspect_err(|_| self.connection = None)
    }

    /// Like [`Link::send`], with a second attempt if the first one had an old connection.
    pub(super) fn send_or_reconnect(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.connection.is_some() && self.send(bytes).is_ok() {
            return Ok(());
        }
        self.send(bytes)
    }

    /// Fills the buffer from the stream.
    pub(super) fn receive(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        let received = match &mut self.connection {
            Some(Connection::Tcp(stream)) => stream.read_exact(buffer),
            Some(Connection::Tls(stream)) => stream.read_exact(buffer),
            Some(Connection::Unix(stream)) => stream.read_exact(buffer),
            _ => Err(io::ErrorKind::NotConnected.into()),
        };
        received.inspect_err(|_| self.connection = None)
    }

    fn dial_tcp(&self, target: &HostPort) -> io::Result<Connection> {
        let mut stream =
            dial("tcp", target, |address| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT))?;
        stream.set_nodelay(true)?;

        let mut session = None;
        if let Some(config) = &self.tls {
            let name = ServerName::try_from(target.host.clone()).map_err(io::Error::other)?;
            let tls = session
                .insert(ClientConnection::new(config.clone(), name).map_err(io::Error::other)?);
            stream.set_read_timeout(Some(CONNECT_TIMEOUT))?;
            while tls.is_handshaking() {
                let failed = |error| {
                    io::Error::other(format!("tls handshake with {}: {error}", target.host))
                };
                tls.complete_io(&mut stream).map_err(failed)?;
            }
        }

        stream.set_read_timeout(self.read_timeout)?;
        stream.set_write_timeout(self.write_timeout)?;
        Ok(match session {
            Some(session) => Connection::Tls(Box::new(StreamOwned::new(session, stream))),
            None => Connection::Tcp(stream),
        })
    }

    fn dial_unix(&self, path: &Path) -> io::Result<Connection> {
        match UnixStream::connect(path) {
            Err(error) if error.raw_os_error() == Some(libc::EPROTOTYPE) => {
                let socket = UnixDatagram::unbound()?;
                socket.connect(path).map(|()| Connection::UnixDatagram(socket))
            }
            connected => {
                let stream = connected?;
                stream.set_read_timeout(self.read_timeout)?;
                stream.set_write_timeout(self.write_timeout)?;
                Ok(Connection::Unix(stream))
            }
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.disconnect();
    }
}

/// Tries each address of a host. Errors are worded as Go words them.
fn dial<T>(
    protocol: &str,
    target: &HostPort,
    connect: impl Fn(SocketAddr) -> io::Result<T>,
) -> io::Result<T> {
    let host = target.host.as_str();
    let mut failure = format!("dial {protocol}: lookup {host}: no such host");
    for address in (host, target.port).to_socket_addrs().into_iter().flatten() {
        match connect(address) {
            Ok(connection) => return Ok(connection),
            Err(error) => {
                failure = format!("dial {protocol} {address}: connect: {}", go_text(&error))
            }
        }
    }
    Err(io::Error::other(failure))
}

fn dial_udp(address: SocketAddr) -> io::Result<Connection> {
    let socket = match address {
        SocketAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?,
        SocketAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?,
    };
    socket.connect(address).map(|()| Connection::Udp(socket))
}
