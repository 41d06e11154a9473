//! Accepts the tunnels that managers offer to this node's tasks, for the length of a session.

use swarm_grpc_stream::{Opening, Tunnel};
use swarm_proto::Channel;
use swarm_proto::tunnels::tunnels_client::TunnelsClient;
use swarm_proto::tunnels::{Chunk, ListenRequest, Offer};
use tokio::sync::mpsc;
use tonic::{Code, Status};
use tracing::debug;

/// Receives each accepted tunnel with the ID of its task.
pub type TunnelSink = mpsc::Sender<(String, Tunnel)>;

/// Returns when the stream of offers has ended. Open tunnels continue.
pub(crate) async fn listen(channel: Channel, sink: &TunnelSink) -> Result<(), Status> {
    let mut client = TunnelsClient::new(channel);
    let mut offers = match client.listen(ListenRequest {}).await {
        Ok(offers) => offers.into_inner(),
        // A stock manager, or an older one of ours.
        Err(status) if status.code() == Code::Unimplemented => return std::future::pending().await,
        Err(status) => return Err(status),
    };
    while let Some(offer) = offers.message().await? {
        tokio::spawn(accept(client.clone(), offer, sink.clone()));
    }
    Ok(())
}

async fn accept(mut client: TunnelsClient<Channel>, offer: Offer, sink: TunnelSink) {
    let Offer { tunnel_id, task_id, .. } = offer;
    let (opening, outgoing) = Opening::new(Chunk { tunnel_id, ..Chunk::default() });
    match client.accept(outgoing).await {
        // The daemon may be shutting down.
        Ok(incoming) => drop(sink.send((task_id, opening.connect(incoming.into_inner()))).await),
        Err(status) => debug!(task.id = task_id, %status, "failed to accept a tunnel"),
    }
}
