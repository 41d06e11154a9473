//! Both ends of the setup of a stream: the reader opens it, and the holder accepts it.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use swarm_ca::TlsMaterials;
use swarm_grpc_stream::{Opening, Tunnel};
use swarm_proto::Channel;
use swarm_proto::id::NodeId;
use swarm_proto::tunnels::tunnels_client::TunnelsClient;
use swarm_proto::tunnels::{Chunk, PeerRequest};
use swarm_transport::{ByteStream, PeerSink, connect_peer};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;
use tonic::Status;
use tracing::info;

use crate::Subject;
use crate::port::Port;

/// How long a reader tries to connect to a holder on a local network.
const DIRECT_LOCAL_MAX: Duration = Duration::from_secs(2);
/// The same at any distance. It leaves half of [`SETUP_MAX`] for the tunnel.
const DIRECT_MAX: Duration = Duration::from_secs(5);
/// After a failed attempt, a reader uses the tunnel for this long without trying.
const UNREACHABLE_MEMORY: Duration = Duration::from_secs(5 * 60);
/// How long the whole setup may take. It includes the leader's wait for the holder.
const SETUP_MAX: Duration = Duration::from_secs(10);
/// The byte with which the holder confirms a connection, or the reader chooses the tunnel.
const CHOSEN: u8 = 1;

/// A stream to another node. The end of its data does not prove that the other node has sent everything.
pub type PeerStream = Box<dyn ByteStream>;

/// Why there is no stream.
#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    /// This node has no session.
    #[error("this node has no connection to a manager")]
    NoManager,
    /// The leader has refused, or can't reach the holder.
    #[error("{}", .0.message())]
    Leader(Box<Status>),
    /// The other node has ended the setup.
    #[error("the connection to the other node was lost: {0}")]
    Lost(#[from] io::Error),
    /// The setup took too long.
    #[error("the other node does not answer")]
    Silent,
}

impl From<Status> for PeerError {
    fn from(status: Status) -> Self {
        Self::Leader(Box::new(status))
    }
}

/// A node's streams to and from other nodes. Clones share them.
#[derive(Clone, Default)]
pub struct Peers {
    pub(crate) port: Arc<Port>,
    links: Arc<Mutex<Links>>,
}

#[derive(Default)]
struct Links {
    member: Option<Member>,
    /// The connection of the latest session.
    channel: Option<Channel>,
    /// When connections to nodes have failed, by their IDs.
    unreachable: HashMap<NodeId, Instant>,
}

#[derive(Clone)]
pub(crate) struct Member {
    pub(crate) materials: TlsMaterials,
    pub(crate) listen_addr: Arc<dyn Fn() -> Option<SocketAddr> + Send + Sync>,
}

impl Peers {
    /// Called when the node has become a member. `listen_addr` returns where it would listen as a manager.
    pub fn join(
        &self,
        materials: TlsMaterials,
        listen_addr: impl Fn() -> Option<SocketAddr> + Send + Sync + 'static,
    ) {
        self.links.lock().member = Some(Member { materials, listen_addr: Arc::new(listen_addr) });
    }

    /// Called when the node has left its swarm.
    pub fn leave(&self) {
        *self.links.lock() = Links::default();
    }

    /// Called when a session begins, with `Some`, and when it ends.
    pub fn set_channel(&self, channel: Option<Channel>) {
        self.links.lock().channel = channel;
    }

    /// Takes the connections of peers from the server of this node's manager.
    pub fn sink(&self) -> PeerSink {
        self.port.sink()
    }

    /// Opens a stream to the node `node_id`, to read `subject` from it.
    pub async fn open(&self, node_id: &str, subject: Subject) -> Result<PeerStream, PeerError> {
        timeout(SETUP_MAX, self.set_up(node_id, subject)).await.unwrap_or(Err(PeerError::Silent))
    }

    /// Makes a stream of a tunnel that the leader has offered for the node `reader_id`.
    pub async fn accept(&self, reader_id: &str, tunnel: Tunnel) -> Result<PeerStream, PeerError> {
        timeout(SETUP_MAX, self.welcome(reader_id, tunnel)).await.unwrap_or(Err(PeerError::Silent))
    }

    async fn set_up(&self, node_id: &str, subject: Subject) -> Result<PeerStream, PeerError> {
        let member = self.member()?;
        let channel = self.links.lock().channel.clone().ok_or(PeerError::NoManager)?;
        let request =
            PeerRequest { node_id: node_id.to_owned(), subject: Some(subject), volume_order: None };
        let (opening, outgoing) =
            Opening::new(Chunk { peer: Some(Box::new(request)), ..Chunk::default() });
        let began = Instant::now();
        let mut incoming = TunnelsClient::new(channel).open(outgoing).await?.into_inner();
        let first = incoming.message().await?.ok_or(PeerError::Silent)?;
        let mut tunnel = opening.connect(incoming).stream;
        let port = tunnel.read_u16().await?;
        let ticket = tunnel.read_u128().await?;

        if let Ok(address) = first.peer_address.parse::<IpAddr>()
            && self.may_be_reachable(node_id)
        {
            let addr = SocketAddr::new(address, port);
            let direct = timeout(
                direct_max(began.elapsed()),
                connect(addr, &member.materials, node_id, ticket),
            );
            match direct.await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Ok(stream) => return Ok(stream),
                Err(error) => {
                    info!(node.id = node_id, %addr, %error, "the node's data goes through a manager");
                    self.links.lock().unreachable.insert(node_id.into(), Instant::now());
                }
            }
        }
        tunnel.write_u8(CHOSEN).await?;
        Ok(Box::new(tunnel))
    }

    async fn welcome(&self, reader_id: &str, tunnel: Tunnel) -> Result<PeerStream, PeerError> {
        let member = self.member()?;
        let addr = (member.listen_addr)().ok_or(PeerError::NoManager)?;
        let mut expectation = self.port.expect(reader_id, &member.materials, addr);
        let mut tunnel = tunnel.stream;
        let mut welcome = addr.port().to_be_bytes().to_vec();
        welcome.extend(expectation.ticket().to_be_bytes());
        tunnel.write_all(&welcome).await?;
        tokio::select! {
            Ok(mut stream) = &mut expectation.arrival => {
                stream.write_u8(CHOSEN).await?;
                stream.flush().await?;
                Ok(stream)
            }
            chosen = tunnel.read_u8() => {
                chosen?;
                Ok(Box::new(tunnel))
            }
        }
    }

    pub(crate) fn member(&self) -> Result<Member, PeerError> {
        self.links.lock().member.clone().ok_or(PeerError::NoManager)
    }

    fn may_be_reachable(&self, node_id: &str) -> bool {
        let unreachable = &mut self.links.lock().unreachable;
        unreachable.retain(|_, at| at.elapsed() < UNREACHABLE_MEMORY);
        !unreachable.contains_key(node_id)
    }
}

/// How long a reader tries to connect to the holder, if the holder's answer through the leader took this long. That is a
/// round trip or more, and a connection takes three, or six if a packet is lost.
fn direct_max(answer_time: Duration) -> Duration {
    (DIRECT_LOCAL_MAX + answer_time * 6).min(DIRECT_MAX)
}

/// Connects to the holder, and waits until it has accepted the ticket.
async fn connect(
    addr: SocketAddr,
    materials: &TlsMaterials,
    node_id: &str,
    ticket: u128,
) -> io::Result<PeerStream> {
    let mut stream = connect_peer(addr, materials, node_id).await?;
    stream.write_u128(ticket).await?;
    stream.flush().await?;
    stream.read_u8().await?;
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_distant_holder_has_more_time_to_accept_a_connection() {
        for (answer_ms, limit_ms) in [(0, 2000), (300, 3800), (4000, 5000)] {
            assert_eq!(direct_max(Duration::from_millis(answer_ms)).as_millis(), limit_ms);
        }
    }
}
