//! Connections between any two nodes that carry plain bytes instead of gRPC. They use the managers' port.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use rustls_pki_types::ServerName;
use swarm_ca::{Identity, TlsMaterials, tls};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, ToSocketAddrs};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::liveness::Watched;

/// Bytes in both directions.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for S {}

/// Receives the connections of peers from [`serve`](crate::serve), each with the ID of its node. It must not block.
pub type PeerSink = Arc<dyn Fn(String, Box<dyn ByteStream>) + Send + Sync>;

/// Connects to the node `node_id` of our own swarm.
///
/// # Errors
/// [`io::Error`] if nothing answers, or if something else does.
pub async fn connect_peer(
    addr: SocketAddr,
    materials: &TlsMaterials,
    node_id: &str,
) -> io::Result<Box<dyn ByteStream>> {
    // Every node's certificate has its ID as a host name.
    let (stream, peer) = dial(addr, materials, node_id, tls::PEER_PROTOCOL).await?;
    let organization = materials.identity().organization;
    if peer.is_none_or(|peer| peer.node_id != node_id || peer.organization != organization) {
        let why = format!("{addr} is not node {node_id} of this swarm");
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
    }
    Ok(Box::new(Watched::new(stream.into())?))
}

/// Connects to a node whose certificate has the host name `name`, and asks for a protocol.
pub(crate) async fn dial(
    addr: impl ToSocketAddrs,
    materials: &TlsMaterials,
    name: &str,
    protocol: &[u8],
) -> io::Result<(TlsStream<TcpStream>, Option<Identity>)> {
    let stream = TcpStream::connect(addr).await?;
    stream.set_nodelay(true)?;
    let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
    let config = Arc::new(tls::for_protocol(&materials.client_config(), protocol));
    let stream = TlsConnector::from(config).connect(name, stream).await?;
    let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
    let peer = certificate.and_then(|certificate| Identity::from_certificate(certificate).ok());
    Ok((stream, peer))
}
