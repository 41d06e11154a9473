//! Connections to a manager's Docker API on the managers' port: those of users, and those of workers whose tasks have
//! the read-only socket.

use std::io;
use std::net::{IpAddr, SocketAddr};

use futures::future::BoxFuture;
use rustls::server::ClientHello;
use rustls::{AlertDescription, ServerConfig};
use swarm_ca::tls::API_PROTOCOL;
use swarm_ca::users::{USER_PROTOCOL, UserClaim};
use swarm_ca::{Identity, Role, TlsMaterials};
use tokio::time::Instant;

use crate::ByteStream;
use crate::liveness::Watched;
use crate::peer::dial;

/// Takes the connections to the API from [`serve`](crate::serve).
pub trait ApiDoor: Send + Sync {
    /// The configuration for a user who has asked for the host `name` at this machine's address `local`. `None` if the
    /// swarm has no users.
    fn config_for_user(&self, name: Option<&str>, local: IpAddr) -> Option<ServerConfig>;

    /// Lets a client in, or turns it away. Until then, the connection counts among those of strangers.
    fn admit(&self, connection: ApiConnection) -> BoxFuture<'_, ()>;
}

/// A connection to the API, after its handshake.
pub struct ApiConnection {
    /// It carries HTTP/1.1.
    pub stream: Box<dyn ByteStream>,
    /// The client's address.
    pub addr: SocketAddr,
    /// What the client has shown.
    pub proof: Proof,
    /// When the connection must end at the latest.
    pub until: Instant,
}

/// What a client has shown in the handshake.
#[derive(Debug, Clone)]
pub enum Proof {
    /// The client has no certificate.
    Nothing,
    /// The client has the key of a certificate that nobody has checked yet.
    User(UserClaim),
    /// The client has a valid certificate of a node.
    Node(Identity),
}

/// Whether a handshake begins like that of Docker's clients. Nodes always ask for other protocols.
pub(crate) fn is_user(hello: &ClientHello<'_>) -> bool {
    hello.alpn().is_none_or(|mut protocols| protocols.any(|name| name == USER_PROTOCOL))
}

/// Connects to the API of a manager of our own swarm, as this node.
///
/// # Errors
/// [`io::Error`] if nothing answers, or if something else does.
pub async fn connect_api(addr: &str, materials: &TlsMaterials) -> io::Result<Box<dyn ByteStream>> {
    let unsupported = || io::Error::other("it is a Docker Engine or an older version");
    let (stream, peer) = match dial(addr, materials, Role::Manager.as_str(), API_PROTOCOL).await {
        Err(error) if lacks_protocol(&error) => return Err(unsupported()),
        dialled => dialled?,
    };
    let organization = materials.identity().organization;
    if peer.is_none_or(|peer| peer.role != Role::Manager || peer.organization != organization) {
        return Err(io::Error::other("it is not a manager of this swarm"));
    }
    // Old versions of Go ignore a protocol that they don't know.
    if stream.get_ref().1.alpn_protocol() != Some(API_PROTOCOL) {
        return Err(unsupported());
    }
    Ok(Box::new(Watched::new(stream.into())?))
}

fn lacks_protocol(error: &io::Error) -> bool {
    error.get_ref().and_then(|cause| cause.downcast_ref())
        == Some(&rustls::Error::AlertReceived(AlertDescription::NoApplicationProtocol))
}
