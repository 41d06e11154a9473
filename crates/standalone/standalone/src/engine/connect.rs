//! Connections to one engine: a new one for each stream and each change, and a few idle ones that are reused for reads.
//!
//! Changes are sent on new connections only: if connecting fails, it is certain that nothing was changed.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use axum::body::Body;
use http::{HeaderMap, Method, header};
use nix::sys::socket::{setsockopt, sockopt};
use parking_lot::Mutex;
use rustls::ClientConfig;
use swarm_http_client::{Stream, dial, open, secure, within};
use tokio::net::TcpStream;

use super::EngineError;
use crate::discovery::HostPort;
use crate::text::causes;

/// An engine that does not accept a connection within this time is unreachable.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// An engine that does not complete the TLS handshake within this time is unreachable, too.
const TLS_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of idle connections: as many as the events of a busy engine need.
const IDLE_MAX: usize = 4;
/// A peer that acknowledges no data for this long is gone. A peer that writes to a slow disk needs less.
const UNTAKEN_TIMEOUT: Duration = Duration::from_secs(60);
/// Seconds of silence before the first keepalive probe, and between probes.
const KEEPALIVE_IDLE_S: u32 = 10;
const KEEPALIVE_INTERVAL_S: u32 = 5;
/// A refused connection shows for this long that the path to the peer works: longer than the pause between two attempts.
const REFUSAL_TIME: Duration = Duration::from_secs(3);

/// Sends requests on one connection.
pub(super) type Sender = swarm_http_client::Sender<Body>;

/// What happens to data that the peer has not received when a connection is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unsent {
    /// The kernel keeps sending it, for up to a minute.
    Deliver,
    Discard,
}

impl Unsent {
    /// A change that the manager gave up on must not arrive when the link is back: it could undo a later one. The
    /// input of an upgraded connection must arrive to its end.
    pub(crate) fn of(method: &Method, headers: &HeaderMap) -> Self {
        if method.is_safe() || headers.contains_key(header::UPGRADE) {
            Self::Deliver
        } else {
            Self::Discard
        }
    }
}

/// Connections to one address.
#[derive(Debug)]
pub(super) struct Connections {
    addr: String,
    tls: Option<Arc<ClientConfig>>,
    idle: Mutex<Vec<Sender>>,
    /// Whether the last connection stayed on this machine, or was refused by it.
    is_beside: AtomicBool,
    /// When the last attempt to connect was refused, if it was.
    refused_at: Mutex<Option<Instant>>,
}

impl Connections {
    pub(super) fn new(addr: String, tls: Option<Arc<ClientConfig>>) -> Self {
        Self {
            addr,
            tls,
            idle: Mutex::default(),
            is_beside: AtomicBool::new(false),
            refused_at: Mutex::default(),
        }
    }

    /// `host:port`
    pub(super) fn addr(&self) -> &str {
        &self.addr
    }

    /// Whether the connections stay on this machine.
    pub(super) fn is_beside(&self) -> bool {
        self.is_beside.load(Ordering::Relaxed)
    }

    /// Whether the peer's machine answers, but nothing listens on the port.
    pub(super) fn refuses(&self) -> bool {
        let refused_at = *self.refused_at.lock();
        refused_at.is_some_and(|at| at.elapsed() < REFUSAL_TIME)
    }

    /// An idle connection that still works, as far as is known.
    pub(super) async fn kept(&self) -> Option<Sender> {
        loop {
            let mut sender = self.idle.lock().pop()?;
            if !sender.is_closed() && sender.ready().await.is_ok() {
                return Some(sender);
            }
        }
    }

    /// Keeps a connection for reuse. Its last answer must have been read to the end.
    pub(super) fn keep(&self, sender: Sender) {
        let mut idle = self.idle.lock();
        if idle.len() < IDLE_MAX && !sender.is_closed() {
            idle.push(sender);
        }
    }

    /// Drops all idle connections.
    pub(super) fn clear(&self) {
        self.idle.lock().clear();
    }

    /// Opens a new connection.
    pub(super) async fn make(&self, unsent: Unsent) -> Result<Sender, EngineError> {
        let stream = within(CONNECT_TIMEOUT, dial(&self.addr)).await;
        self.note_refusal(stream.as_ref().err()).await;
        let stream = stream.map_err(|error| self.not_connected(&error))?;
        prepare(&stream, unsent).map_err(|error| self.unreachable(&error))?;
        self.is_beside.store(is_to_itself(&stream), Ordering::Relaxed);
        let Some(tls) = &self.tls else { return self.handshake(stream).await };
        let host = HostPort::parse(&self.addr).map_or_default(|entry| entry.host);
        let secured = within(TLS_TIMEOUT, secure(stream, tls.clone(), &host)).await;
        self.handshake(secured.map_err(|error| self.unreachable(&error))?).await
    }

    async fn note_refusal(&self, error: Option<&io::Error>) {
        let is_refused =
            error.is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused);
        if is_refused {
            // A refusal by this machine says nothing about the network.
            let Ok(mut peers) = tokio::net::lookup_host(&self.addr).await else { return };
            self.is_beside.store(peers.any(is_own), Ordering::Relaxed);
        }
        *self.refused_at.lock() = is_refused.then(Instant::now);
    }

    async fn handshake(&self, stream: impl Stream) -> Result<Sender, EngineError> {
        open(stream).await.map_err(|error| self.unreachable(&error))
    }

    /// Maps a connect error. A lack of local resources says nothing about the engine.
    fn not_connected(&self, error: &io::Error) -> EngineError {
        const LOCAL: [nix::Error; 5] = [
            nix::Error::EMFILE,
            nix::Error::ENFILE,
            nix::Error::ENOBUFS,
            nix::Error::ENOMEM,
            nix::Error::EADDRNOTAVAIL,
        ];
        let errno = error.raw_os_error().map(nix::Error::from_raw);
        if errno.is_some_and(|errno| LOCAL.contains(&errno)) {
            EngineError::NoMeans { addr: self.addr.clone(), problem: causes(error) }
        } else {
            self.unreachable(error)
        }
    }

    pub(super) fn unreachable(&self, error: &dyn std::error::Error) -> EngineError {
        EngineError::Unreachable { addr: self.addr.clone(), problem: causes(error) }
    }
}

/// Whether a connection stays on this machine, and so says nothing about the network.
pub(crate) fn is_to_itself(stream: &TcpStream) -> bool {
    let ends = (stream.local_addr(), stream.peer_addr());
    matches!(ends, (Ok(own), Ok(peer)) if own.ip() == peer.ip() || peer.ip().is_loopback())
}

/// Whether an address belongs to this machine. Connecting a UDP socket only chooses a route, and sends nothing.
fn is_own(peer: SocketAddr) -> bool {
    let any = if peer.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    let source = UdpSocket::bind(any).and_then(|socket| {
        socket.connect(peer)?;
        socket.local_addr()
    });
    peer.ip().is_loopback() || source.is_ok_and(|source| source.ip() == peer.ip())
}

/// Sets the socket options, most of which let the kernel detect a dead peer.
fn prepare(stream: &TcpStream, unsent: Unsent) -> io::Result<()> {
    if unsent == Unsent::Discard {
        setsockopt(stream, sockopt::Linger, &nix::libc::linger { l_onoff: 1, l_linger: 0 })?;
    }
    setsockopt(stream, sockopt::KeepAlive, &true)?;
    setsockopt(stream, sockopt::TcpKeepIdle, &KEEPALIVE_IDLE_S)?;
    setsockopt(stream, sockopt::TcpKeepInterval, &KEEPALIVE_INTERVAL_S)?;
    let untaken = u32::try_from(UNTAKEN_TIMEOUT.as_millis()).unwrap_or(u32::MAX);
    Ok(setsockopt(stream, sockopt::TcpUserTimeout, &untaken)?)
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn only_the_connection_of_a_change_is_aborted() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
        let upgrade = HeaderMap::from_iter([(header::UPGRADE, "tcp".parse().expect("a value"))]);
        for (method, headers, expect) in [
            (Method::GET, HeaderMap::new(), Ok(0)),
            (Method::POST, upgrade, Ok(0)),
            (Method::POST, HeaderMap::new(), Err(io::ErrorKind::ConnectionReset)),
        ] {
            let addr = listener.local_addr().expect("an address");
            let stream = TcpStream::connect(addr).await.expect("connect");
            let (mut peer, _) = listener.accept().await.expect("accept");
            prepare(&stream, Unsent::of(&method, &headers)).expect("options");
            drop(stream);
            assert_eq!(peer.read(&mut [0]).await.map_err(|error| error.kind()), expect, "{method}");
        }
    }
}
