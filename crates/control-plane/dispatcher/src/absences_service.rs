//! The gRPC service `Absences`: a node announces that its daemon restarts, or that its machine shuts down.

use swarm_proto::absences::absences_server::Absences;
use swarm_proto::absences::{AnnounceRequest, AnnounceResponse, Announcement};
use swarm_proto::id::NodeId;
use swarm_proto::v1::node_status::Absence;
use tonic::{Request, Response, Status};

use crate::core::Event;
use crate::leadership::Leadership;
use crate::{ACKNOWLEDGEMENT_WAIT_MAX, Dispatcher};

#[swarm_base::boxed]
impl Absences for Dispatcher {
    async fn announce(
        &self,
        request: Request<AnnounceRequest>,
    ) -> Result<Response<AnnounceResponse>, Status> {
        let (caller, leadership) = self.in_session(&request, &request.get_ref().session_id)?;
        let node_id = caller.node_id;
        match request.get_ref().announcement() {
            Announcement::Unspecified => {
                return Err(Status::invalid_argument("unknown announcement"));
            }
            Announcement::DaemonRestarts => {
                leadership.step(Event::Restarting(node_id.clone()));
                store(&leadership, node_id, Absence::Restarting).await?;
            }
            Announcement::MachineShutsDown => {
                store(&leadership, node_id, Absence::ShuttingDown).await?;
                await_followers(&leadership).await;
            }
            Announcement::TasksStopped => {
                leadership.step(Event::ShutDown(node_id.clone()));
                // This is committed with the node's new state or after it.
                store(&leadership, node_id, Absence::None).await?;
            }
        }
        Ok(Response::new(AnnounceResponse {}))
    }
}

/// The store carries the announcement to the scheduler, to the publisher of endpoints, and to the next leader.
async fn store(leadership: &Leadership, node_id: NodeId, absence: Absence) -> Result<(), Status> {
    tracing::info!(node.id = &*node_id, ?absence, "node announced its absence");
    leadership.writer.commit(|batch| batch.set_absence(node_id, absence)).await?;
    Ok(())
}

/// Waits until the nodes have applied the endpoints that follow from everything committed so far.
async fn await_followers(leadership: &Leadership) {
    let version = leadership.store.view().version();
    let mut followed = leadership.store.followed();
    // The publisher has a time limit too, but it stops with the term.
    let applied = followed.wait_for(|followed| *followed >= version);
    let _ = tokio::time::timeout(ACKNOWLEDGEMENT_WAIT_MAX * 2, applied).await;
}
