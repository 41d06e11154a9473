//! Accepts the tunnels that the leader offers to this node, for the length of a session.

use std::sync::Arc;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use prost::Message as _;
use swarm_grpc_stream::{Opening, Tunnel};
use swarm_peer::{PeerStream, Peers};
use swarm_proto::Channel;
use swarm_proto::copies::{Errand, ErrandReport};
use swarm_proto::tunnels::tunnels_client::TunnelsClient;
use swarm_proto::tunnels::{Chunk, ListenRequest, Offer, PeerRequest};
use tokio::sync::mpsc;
use tonic::{Code, Status};
use tracing::debug;

/// Receives each accepted tunnel with the ID of its task.
pub type TunnelSink = mpsc::Sender<(String, Tunnel)>;

/// Sends another node what the leader lets it read.
pub(crate) type PeerService =
    Arc<dyn Fn(PeerRequest, PeerStream) -> BoxFuture<'static, ()> + Send + Sync>;

/// Runs an errand of the leader.
pub(crate) type ErrandService =
    Arc<dyn Fn(Errand) -> BoxFuture<'static, ErrandReport> + Send + Sync>;

/// Where accepted tunnels go.
#[derive(Clone)]
pub(crate) struct Receivers {
    pub(crate) tasks: TunnelSink,
    pub(crate) peers: Peers,
    pub(crate) serve_peer: PeerService,
    pub(crate) run_errand: ErrandService,
}

/// Ends the use of a session's connection for new streams.
struct ChannelGuard<'a>(&'a Peers);

impl Drop for ChannelGuard<'_> {
    fn drop(&mut self) {
        self.0.set_channel(None);
    }
}

/// Returns when the stream of offers has ended. Open tunnels continue.
pub(crate) async fn listen(channel: Channel, receivers: &Receivers) -> Result<(), Status> {
    receivers.peers.set_channel(Some(channel.clone()));
    let _guard = ChannelGuard(&receivers.peers);
    let mut client = TunnelsClient::new(channel);
    let mut offers = match client.listen(ListenRequest {}).await {
        Ok(offers) => offers.into_inner(),
        // A stock manager.
        Err(status) if status.code() == Code::Unimplemented => return std::future::pending().await,
        Err(status) => return Err(status),
    };
    while let Some(offer) = offers.message().await? {
        tokio::spawn(accept(client.clone(), offer, receivers.clone()));
    }
    Ok(())
}

async fn accept(mut client: TunnelsClient<Channel>, offer: Offer, receivers: Receivers) {
    let Offer { tunnel_id, task_id, peer, errand } = offer;
    if let Some(errand) = errand {
        if let Err(status) = answer(client, tunnel_id, (receivers.run_errand)(*errand)).await {
            debug!(%status, "failed to answer an errand");
        }
        return;
    }
    let (opening, outgoing) = Opening::new(Chunk { tunnel_id, ..Chunk::default() });
    let tunnel = match client.accept(outgoing).await {
        Ok(incoming) => opening.connect(incoming.into_inner()),
        Err(status) => return debug!(task.id = task_id, %status, "failed to accept a tunnel"),
    };
    let Some(request) = peer else {
        // The daemon may be shutting down.
        return drop(receivers.tasks.send((task_id, tunnel)).await);
    };
    match receivers.peers.accept(&request.node_id, tunnel).await {
        Ok(stream) => (receivers.serve_peer)(request, stream).await,
        Err(error) => debug!(node.id = request.node_id, %error, "failed to accept a peer"),
    }
}

/// Runs an errand for as long as the leader waits for its report.
async fn answer(
    mut client: TunnelsClient<Channel>,
    tunnel_id: String,
    errand: BoxFuture<'static, ErrandReport>,
) -> Result<(), Status> {
    let (sender, chunks) = futures::channel::mpsc::unbounded();
    // If the call has ended, so has its response.
    let send = |chunk| drop(sender.unbounded_send(chunk));
    send(Chunk { tunnel_id, ..Chunk::default() });
    let mut until_end = std::pin::pin!(
        client.accept(chunks).await?.into_inner().any(|it| std::future::ready(it.is_err()))
    );
    tokio::select! {
        report = errand => {
            send(Chunk { data: report.encode_to_vec().into(), is_end: true, ..Chunk::default() });
            until_end.await;
        }
        _ = &mut until_end => {}
    }
    Ok(())
}
