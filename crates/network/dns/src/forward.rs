//! Passes a query to a container's upstream servers.
//!
//! Each query has a socket of its own, with a random port. The socket belongs to the container's namespace, so the
//! container reaches no server this way that it can't reach itself. The exception is [`Upstream::from_host`].

use std::future::ready;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use simple_dns::{RCODE, header_buffer};
use swarm_network::netns;
use tokio::net::{TcpSocket, UdpSocket};

use crate::answer::{EDNS_BYTES, Fallback, Transport, failure, is_response};
use crate::framing;
use crate::protocol::{PORT, Sandbox, Upstream};

/// How long one server may take, as in Docker. Clients wait 5 s, so a second server can still answer.
const TIMEOUT: Duration = Duration::from_secs(4);
/// How long a short name waits for servers that are silent. Some clients ask again after 2.5 s.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of servers that the C library uses.
const UPSTREAMS_MAX: usize = 3;
/// The flag in a message's third byte that makes the client ask again over TCP.
const TRUNCATED: u8 = 0x02;

/// Returns the first useful response, or a failure.
pub(crate) async fn forward(client: &Sandbox, query: &[u8], transport: Transport) -> Vec<u8> {
    for upstream in client.upstreams.iter().take(UPSTREAMS_MAX) {
        let exchange = async {
            match transport {
                Transport::Udp => over_udp(client, *upstream, query).await,
                Transport::Tcp => over_tcp(client, *upstream, query).await,
            }
        };
        if let Ok(Ok(response)) = tokio::time::timeout(TIMEOUT, exchange).await
            && responds_to(query, &response)
            && !matches!(header_buffer::rcode(&response), Ok(RCODE::ServerFailure | RCODE::Refused))
        {
            return response;
        }
    }
    failure(query, RCODE::ServerFailure)
}

/// Forwards a query if the upstream servers have an address for its name, and otherwise returns the fallback.
pub(crate) async fn forward_or(
    client: &Sandbox,
    query: &[u8],
    transport: Transport,
    fallback: Fallback,
) -> Vec<u8> {
    let probes: FuturesUnordered<_> =
        fallback.probes.iter().map(|probe| forward(client, probe, Transport::Udp)).collect();
    let has_address =
        |response: Vec<u8>| ready(header_buffer::answers(&response).is_ok_and(|count| count > 0));
    if tokio::time::timeout(PROBE_TIMEOUT, probes.any(has_address)).await == Ok(true) {
        forward(client, query, transport).await
    } else {
        fallback.response
    }
}

async fn over_udp(client: &Sandbox, upstream: Upstream, query: &[u8]) -> io::Result<Vec<u8>> {
    let any: IpAddr = match upstream.address {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = open(client, upstream, move || std::net::UdpSocket::bind((any, 0))).await?;
    socket.set_nonblocking(true)?;
    socket.connect((upstream.address, PORT))?;
    let socket = UdpSocket::from_std(socket)?;
    socket.send(query).await?;
    let mut response = vec![0; usize::from(EDNS_BYTES) + 1];
    loop {
        let length = socket.recv(&mut response).await?;
        if responds_to(query, &response[..length]) {
            if length == response.len() {
                response[2] |= TRUNCATED;
            }
            response.truncate(length);
            return Ok(response);
        }
    }
}

async fn over_tcp(client: &Sandbox, upstream: Upstream, query: &[u8]) -> io::Result<Vec<u8>> {
    let new = if upstream.address.is_ipv4() { TcpSocket::new_v4 } else { TcpSocket::new_v6 };
    let socket = open(client, upstream, new).await?;
    let mut stream = socket.connect(SocketAddr::new(upstream.address, PORT)).await?;
    framing::write(&mut stream, query).await?;
    framing::read(&mut stream, u16::MAX).await
}

/// Creates a socket in the namespace from which the server is asked.
async fn open<S: Send + 'static>(
    client: &Sandbox,
    upstream: Upstream,
    new: impl FnOnce() -> io::Result<S> + Send + 'static,
) -> io::Result<S> {
    if upstream.from_host {
        return new();
    }
    let path = client.netns.clone();
    tokio::task::spawn_blocking(|| netns::run_in(path, new)).await?.map_err(io::Error::other)?
}

fn responds_to(query: &[u8], message: &[u8]) -> bool {
    is_response(message) && message.get(..2) == query.get(..2)
}
