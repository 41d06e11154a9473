//! The server side of gRPC between nodes: accepts connections, does the TLS handshake, and adds the peer's identity to
//! each request.
//!
//! It does not decide which methods a peer may call: joining nodes have no certificate and must be able to connect.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::Stream;
use swarm_base::tcp_info;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, Sleep, sleep_until};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::Connected;
use tracing::debug;

use crate::anonymous_peers::{AnonymousPeers, PeerSlot};
use crate::api_door::{ApiConnection, ApiDoor, Proof, is_user};
use crate::keepalive::{PING_INTERVAL, PING_TIMEOUT, PING_TIMEOUT_SHORT, require_acknowledgements};
use crate::liveness::Watched;
use crate::peer::PeerSink;
use crate::windows::{CONNECTION_WINDOW_BYTES, STREAM_WINDOW_BYTES};
use swarm_ca::tls::{API_PROTOCOL, PEER_PROTOCOL, RAFT_PROTOCOL};
use swarm_ca::users::UserClaim;
use swarm_ca::{Identity, PeerIdentity, Role, TlsMaterials};
use swarm_ca::{is_expired, remaining_time};

/// The timeout for the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of connections that may queue after their handshake. The server takes them at once.
const CONNECTIONS_WAITING_MAX: usize = 256;
/// A connection without a client certificate is closed after this time, whatever it is used for. Joining takes a
/// second, or several if an external CA signs. A node that has to wait longer connects again.
const ANONYMOUS_LIFETIME: Duration = Duration::from_secs(60);
/// The server's timeout for requests without a client certificate. Clients time out sooner and ask again.
const ANONYMOUS_REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// The number of concurrent requests on such a connection. Joining nodes make one at a time, but may abandon one and
/// start the next.
const ANONYMOUS_STREAMS_MAX: u32 = 4;
/// The flow-control window of such a connection; requests for certificates are smaller.
const ANONYMOUS_WINDOW_BYTES: u32 = 16 << 10;
/// The size limit for such a request's headers, which take a few hundred bytes.
const ANONYMOUS_HEADER_BYTES_MAX: u32 = 4 << 10;
/// The longest lifetime of a connection, whatever its certificate allows. The timer supports no more than about two
/// years.
const CONNECTION_MAX: Duration = Duration::from_secs(365 * 24 * 3600);
/// So many calls on a member's connection may be cancelled before the server has seen them; one more closes the
/// connection. A manager forwards the calls of thousands of nodes on one, and they cancel many if the leader is slow.
const CANCELLED_CALLS_MAX: usize = 4096;
/// The delay after a failed accept, for example because of too many open files.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// The server failed before its shutdown.
#[derive(Debug, Error)]
#[error("gRPC server failed")]
pub struct ServeError(#[source] tonic::transport::Error);

/// Where special connections go.
#[derive(Default)]
pub struct Lanes {
    /// Serves the connections that a manager opened with [`connect_raft`](crate::connect_raft).
    pub express: Option<Handle>,
    /// Gets the connections that a node opened with [`connect_peer`](crate::connect_peer). Without it they are closed.
    pub peers: Option<PeerSink>,
    /// Gets the connections to the Docker API. Without it they are closed.
    pub api: Option<Arc<dyn ApiDoor>>,
}

/// Serves the routes over mutual TLS until `shutdown` resolves, then waits for pending requests.
///
/// Every request has a [`PeerIdentity`] among its extensions. New connections use the latest materials.
///
/// A connection ends when the certificate that it was made with expires. The peer then reconnects with its current one.
/// Connections without a certificate are limited in number, resources and lifetime.
pub async fn serve(
    listener: TcpListener,
    materials: TlsMaterials,
    routes: Routes,
    lanes: Lanes,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), ServeError> {
    let (members, member_connections) = mpsc::channel(CONNECTIONS_WAITING_MAX);
    let (anonymous, anonymous_connections) = mpsc::channel(CONNECTIONS_WAITING_MAX);
    let (stop, stopped) = watch::channel(());
    let express = lanes.express.map(|runtime| {
        let (queue, connections) = mpsc::channel(CONNECTIONS_WAITING_MAX);
        let server = member_server(PING_TIMEOUT_SHORT);
        let serving = serve_all(server, routes.clone(), connections, stopped.clone());
        let task = AbortOnDropHandle::new(runtime.spawn(serving));
        (Express { runtime, queue }, task)
    });
    let (express, express_task) = express.unzip();
    let queues = Queues { members, anonymous, express, peers: lanes.peers, api: lanes.api };
    // In one future with the server, so that dropping it frees the port at once.
    let accepting = async move {
        tokio::select! {
            () = accept(listener, materials, queues) => {}
            () = shutdown => {}
        }
        drop(stop);
    };
    let anonymous =
        serve_all(anonymous_server(), routes.clone(), anonymous_connections, stopped.clone());
    let members = serve_all(member_server(PING_TIMEOUT), routes, member_connections, stopped);
    let ((), anonymous, result) = tokio::join!(accepting, anonymous, members);
    anonymous?;
    if let Some(Ok(result)) = futures::future::OptionFuture::from(express_task).await {
        result?;
    }
    result
}

fn member_server(ping_timeout: Duration) -> Server {
    server(ping_timeout)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_max_pending_accept_reset_streams(Some(CANCELLED_CALLS_MAX))
}

fn server(ping_timeout: Duration) -> Server {
    Server::builder()
        .http2_keepalive_interval(Some(PING_INTERVAL))
        .http2_keepalive_timeout(Some(ping_timeout))
}

fn anonymous_server() -> Server {
    server(PING_TIMEOUT_SHORT)
        .timeout(ANONYMOUS_REQUEST_TIMEOUT)
        .max_concurrent_streams(ANONYMOUS_STREAMS_MAX)
        .initial_stream_window_size(ANONYMOUS_WINDOW_BYTES)
        .initial_connection_window_size(ANONYMOUS_WINDOW_BYTES)
        .http2_max_header_list_size(ANONYMOUS_HEADER_BYTES_MAX)
}

/// Serves these connections until the sender of `stopped` is dropped.
async fn serve_all(
    mut server: Server,
    routes: Routes,
    connections: mpsc::Receiver<Connection>,
    mut stopped: watch::Receiver<()>,
) -> Result<(), ServeError> {
    let serving =
        server.add_routes(routes).serve_with_incoming_shutdown(Incoming(connections), async move {
            while stopped.changed().await.is_ok() {}
        });
    serving.await.map_err(ServeError)
}

/// The queues for connections after their handshake.
#[derive(Clone)]
struct Queues {
    members: mpsc::Sender<Connection>,
    /// For peers without a certificate.
    anonymous: mpsc::Sender<Connection>,
    express: Option<Express>,
    peers: Option<PeerSink>,
    api: Option<Arc<dyn ApiDoor>>,
}

#[derive(Clone)]
struct Express {
    runtime: Handle,
    queue: mpsc::Sender<Connection>,
}

impl Queues {
    async fn dispatch(&self, mut connection: Connection) {
        if connection.stream.get_ref().1.alpn_protocol() == Some(PEER_PROTOCOL) {
            if let Some((peers, identity)) = self.peers.as_ref().zip(connection.peer.identity) {
                match Watched::new(connection.stream.into()) {
                    Ok(stream) => peers(identity.node_id, Box::new(stream)),
                    Err(error) => debug!(%error, "a peer's connection could not be watched"),
                }
            }
            return;
        }
        if let Err(error) = require_acknowledgements(connection.stream.get_ref().0) {
            return debug!(%error, "a connection could not be watched");
        }
        let express = self.express.as_ref().filter(|_| connection.is_express());
        let queue = match express {
            Some(express) => match connection.move_to(&express.runtime) {
                Ok(()) => &express.queue,
                Err(error) => return debug!(%error, "a connection could not be moved"),
            },
            None if connection.slot.is_some() => &self.anonymous,
            None => &self.members,
        };
        // The receiver is gone only when the server is shutting down.
        let _ = queue.send(connection).await;
    }
}

async fn accept(listener: TcpListener, materials: TlsMaterials, queues: Queues) {
    let peers = AnonymousPeers::new();
    loop {
        let (stream, remote_addr) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                debug!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_RETRY).await;
                continue;
            }
        };
        // A dual-stack listener reports IPv4 addresses in their IPv6 form.
        let remote_addr = SocketAddr::new(remote_addr.ip().to_canonical(), remote_addr.port());
        let slot = peers.admit(remote_addr.ip());
        let materials = materials.clone();
        let queues = queues.clone();
        tokio::spawn(async move {
            let accepted = tokio::select! {
                biased;
                () = slot.evicted() => return,
                accepted = welcome(stream, remote_addr, &materials, queues.api.as_deref()) => accepted,
            };
            match accepted {
                Ok(Some(connection)) => queues.dispatch(connection.with_slot(slot)).await,
                Ok(None) => {}
                Err(error) => debug!(%error, peer.addr = %remote_addr, "TLS handshake failed"),
            }
        });
    }
}

/// Returns the connection after its handshake, unless it is one to the Docker API.
async fn welcome(
    stream: TcpStream,
    addr: SocketAddr,
    materials: &TlsMaterials,
    door: Option<&dyn ApiDoor>,
) -> io::Result<Option<Connection>> {
    let (stream, is_user) =
        tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake(stream, materials, door)).await??;
    let tls = stream.get_ref().1;
    let (stream, proof, until) = if is_user {
        let claim = tls.peer_certificates().and_then(<[_]>::first).map(UserClaim::of);
        (stream, claim.map_or(Proof::Nothing, Proof::User), Instant::now() + CONNECTION_MAX)
    } else if tls.alpn_protocol() == Some(API_PROTOCOL) {
        let Connection { stream, peer, until, .. } = of_node(stream, addr);
        (stream, peer.identity.map_or(Proof::Nothing, Proof::Node), until)
    } else {
        return Ok(Some(of_node(stream, addr)));
    };
    if let Some(door) = door {
        let stream = Box::new(Watched::new(stream.into())?);
        door.admit(ApiConnection { stream, addr, proof, until }).await;
    }
    Ok(None)
}

/// Also returns whether the handshake was that for users, which verifies no certificate.
async fn handshake(
    stream: TcpStream,
    materials: &TlsMaterials,
    door: Option<&dyn ApiDoor>,
) -> io::Result<(TlsStream<TcpStream>, bool)> {
    stream.set_nodelay(true)?;
    let local = stream.local_addr()?.ip().to_canonical();
    let start = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), stream).await?;
    let for_user = door
        .filter(|_| is_user(&start.client_hello()))
        .and_then(|door| door.config_for_user(start.client_hello().server_name(), local));
    let is_user = for_user.is_some();
    let config = for_user.map_or_else(|| materials.server_config(), Arc::new);
    Ok((start.into_stream(config).await?, is_user))
}

/// Describes a connection whose certificate, if it has one, was verified against the swarm's root.
fn of_node(stream: TlsStream<TcpStream>, remote_addr: SocketAddr) -> Connection {
    let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
    let identity = certificate.and_then(|certificate| Identity::from_certificate(certificate).ok());
    // An expired certificate only identifies a node that needs a new one.
    let (identity, expired) =
        if certificate.is_some_and(is_expired) { (None, identity) } else { (identity, None) };
    let lasts = match certificate.filter(|_| identity.is_some() || expired.is_some()) {
        Some(certificate) => remaining_time(certificate).min(CONNECTION_MAX),
        None => ANONYMOUS_LIFETIME,
    };
    let round_trip = tcp_info::round_trip(stream.get_ref().0);
    let peer = PeerIdentity { identity, expired, remote_addr: Some(remote_addr), round_trip };
    Connection { stream, peer, slot: None, until: Instant::now() + lasts, end: None }
}

/// A connection after its handshake.
struct Connection {
    stream: TlsStream<TcpStream>,
    peer: PeerIdentity,
    /// Set for a connection without a certificate.
    slot: Option<Arc<PeerSlot>>,
    until: Instant,
    /// The timer for `until`, on the runtime that serves the connection.
    end: Option<Pin<Box<Sleep>>>,
}

impl Connection {
    /// Keeps the slot if the peer has no certificate.
    fn with_slot(self, slot: Arc<PeerSlot>) -> Self {
        let is_anonymous = self.peer.identity.is_none() && self.peer.expired.is_none();
        Self { slot: is_anonymous.then_some(slot), ..self }
    }

    fn is_over(&mut self, cx: &mut Context<'_>) -> bool {
        let until = self.until;
        let end = self.end.get_or_insert_with(|| Box::pin(sleep_until(until)));
        end.as_mut().poll(cx).is_ready()
            || self.slot.as_ref().is_some_and(|slot| slot.is_evicted(cx))
    }

    /// Whether a manager asked for the express runtime. No other peer may use it, since it takes precedence over
    /// everything else.
    fn is_express(&self) -> bool {
        let is_manager =
            self.peer.identity.as_ref().is_some_and(|identity| identity.role == Role::Manager);
        is_manager && self.stream.get_ref().1.alpn_protocol() == Some(RAFT_PROTOCOL)
    }

    /// Moves the socket to the other runtime.
    fn move_to(&mut self, runtime: &Handle) -> io::Result<()> {
        let socket = self.stream.get_mut().0;
        let copy = std::net::TcpStream::from(socket.as_fd().try_clone_to_owned()?);
        let _within = runtime.enter();
        *socket = TcpStream::from_std(copy)?;
        Ok(())
    }
}

impl Connected for Connection {
    type ConnectInfo = PeerIdentity;

    fn connect_info(&self) -> PeerIdentity {
        self.peer.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.is_over(cx) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        pin!(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        // A peer that never reads also keeps the server from reading.
        if self.slot.is_some() && self.is_over(cx) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        pin!(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    /// Otherwise, the head and the data of each HTTP/2 frame would take a system call and a packet each.
    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        pin!(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        pin!(&mut self.stream).poll_shutdown(cx)
    }
}

struct Incoming(mpsc::Receiver<Connection>);

impl Stream for Incoming {
    type Item = io::Result<Connection>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_recv(cx).map(|next| next.map(Ok))
    }
}
