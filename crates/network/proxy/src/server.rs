//! Accepts the connections of clients, and keeps them within their limits.

use std::collections::HashMap;
use std::convert::Infallible;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use http::HeaderValue;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::client_stream::{ClientStream, Transport};
use crate::table::Certificates;
use crate::{Proxy, handler};

const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
/// The time for the head of a request in HTTP/1, from the end of the last answer. Load balancers in front of the proxy
/// usually reuse a connection for 60 s.
const HEAD_MAX: Duration = Duration::from_secs(75);
pub(crate) const HEAD_BYTES_MAX: usize = 64 << 10;
const STREAMS_MAX: u32 = 128;
/// An idle connection takes about 30 kB.
const CONNECTIONS_MAX: usize = 16_384;
/// Many clients may share an address, so this applies only once half of all connections are taken.
const CONNECTIONS_OF_ADDRESS_MAX: usize = 128;
/// An error of `accept` usually means that descriptors or memory have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// How many connections each address has.
pub(crate) type Clients = Mutex<HashMap<IpAddr, usize>>;

/// A connection. It counts towards the limits until it is dropped, also after an upgrade.
pub(crate) struct Client {
    pub(crate) proxy: Arc<Proxy>,
    pub(crate) address: IpAddr,
    pub(crate) address_text: HeaderValue,
    pub(crate) has_tls: bool,
    /// Whether the last head had both a length and a transfer coding.
    pub(crate) is_ambiguous: AtomicBool,
    pub(crate) has_asked: AtomicBool,
    _tracked: TaskTrackerToken,
}

impl Client {
    fn admit(proxy: &Arc<Proxy>, address: IpAddr, has_tls: bool) -> Option<Self> {
        let address_text = address.to_string().try_into().ok()?;
        let mut clients = proxy.clients.lock();
        let is_greedy =
            clients.get(&subscriber(address)).is_some_and(|own| *own >= CONNECTIONS_OF_ADDRESS_MAX)
                && !proxy.table.load().trusts(address);
        let limit = if is_greedy { CONNECTIONS_MAX / 2 } else { CONNECTIONS_MAX };
        if proxy.connections.len() >= limit {
            return None;
        }
        *clients.entry(subscriber(address)).or_default() += 1;
        Some(Self {
            proxy: proxy.clone(),
            address,
            address_text,
            has_tls,
            is_ambiguous: AtomicBool::default(),
            has_asked: AtomicBool::default(),
            _tracked: proxy.connections.token(),
        })
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        let mut clients = self.proxy.clients.lock();
        if let Some((key, count @ 2..)) = clients.remove_entry(&subscriber(self.address)) {
            clients.insert(key, count - 1);
        }
    }
}

/// With IPv6, one subscriber has a whole /64.
fn subscriber(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        IpAddr::V4(_) => address,
    }
}

pub(crate) fn acceptor(certificates: Arc<Certificates>) -> Result<TlsAcceptor, rustls::Error> {
    let mut config = rustls::ServerConfig::builder_with_provider(
        rustls::crypto::ring::default_provider().into(),
    )
    .with_safe_default_protocol_versions()?
    .with_no_client_auth()
    .with_cert_resolver(certificates);
    config.alpn_protocols = ["h2", "http/1.1", "http/1.0"].map(Vec::from).into();
    config.ticketer = rustls::crypto::ring::Ticketer::new()?;
    Ok(Arc::new(config).into())
}

pub(crate) async fn next_connection(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok((stream, peer)) => {
                let _ = stream.set_nodelay(true);
                return (stream, peer);
            }
            Err(_) => sleep(ACCEPT_PAUSE).await,
        }
    }
}

pub(crate) async fn accept(proxy: Arc<Proxy>, listener: TcpListener, tls: Option<TlsAcceptor>) {
    loop {
        let (stream, peer) = next_connection(&listener).await;
        if let Some(client) = Client::admit(&proxy, peer.ip().to_canonical(), tls.is_some()) {
            tokio::spawn(serve(Arc::new(client), stream, tls.clone()));
        }
    }
}

async fn serve(client: Arc<Client>, stream: TcpStream, tls: Option<TlsAcceptor>) {
    let transport: Pin<Box<dyn Transport>> = match tls {
        None => Box::pin(stream),
        Some(tls) => match timeout(HANDSHAKE_MAX, tls.accept(stream)).await {
            Ok(Ok(stream)) => Box::pin(stream),
            _ => return,
        },
    };
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .http1()
        .half_close(true)
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_MAX)
        .max_buf_size(HEAD_BYTES_MAX);
    builder.http2().max_concurrent_streams(STREAMS_MAX).max_header_list_size(HEAD_BYTES_MAX as u32);
    let stop = client.proxy.stop.child_token();
    let stream = TokioIo::new(ClientStream::new(transport, client.clone()));
    let service = service_fn(move |request| {
        let client = client.clone();
        async move { Ok::<_, Infallible>(handler::answer(&client, request).await) }
    });
    let mut connection = pin!(builder.serve_connection_with_upgrades(stream, service));
    if stop.run_until_cancelled(connection.as_mut()).await.is_none() {
        connection.as_mut().graceful_shutdown();
        let _ = connection.await;
    }
}
