//! Has a node run an errand. The offer carries the errand, and the tunnel's only data is the node's report.

use futures::{StreamExt as _, future};
use prost::Message as _;
use swarm_proto::copies::{ErrandReport, MarkedVolume};
use swarm_proto::id::new_id;
use swarm_proto::report::shortened;
use swarm_proto::tunnels::Offer;
use swarm_proto::v1::Node;
use swarm_slot_copies::leader::copies::NodeErrand;
use tokio::sync::oneshot;
use tonic::Status;

use super::{Opener, Tunnels, check_reachable, name};

impl Tunnels {
    /// Returns the answer to a survey. Dropping the future cancels the errand, unless it has changed something already.
    pub(crate) async fn run_errand(&self, errand: NodeErrand) -> Result<Vec<MarkedVolume>, Status> {
        Ok(self.run_errand_for_report(errand).await?.volumes)
    }

    /// The same with the whole report.
    pub(crate) async fn run_errand_for_report(
        &self,
        errand: NodeErrand,
    ) -> Result<ErrandReport, Status> {
        let NodeErrand { node_id, errand } = errand;
        let node = self.store.view().get::<Node>(&node_id).cloned();
        let node = node.ok_or_else(|| Status::not_found(format!("node {node_id} not found")))?;
        check_reachable(&node)?;
        let name = name(&node);
        let (_waiting, ended) = oneshot::channel::<()>();
        let until_ended = futures::stream::once(ended).filter_map(|_| future::ready(None)).boxed();
        let offer =
            Offer { tunnel_id: new_id(), errand: Some(Box::new(errand)), ..Offer::default() };
        let answer = self.connect(&Opener::Leader, &node, offer, until_ended).await?.next().await;
        let chunk = answer.and_then(Result::ok).filter(|chunk| chunk.is_end);
        let report = chunk.and_then(|chunk| ErrandReport::decode(chunk.data).ok());
        let report = report.ok_or_else(|| {
            Status::unavailable(format!("the connection to node {name} was lost"))
        })?;
        if report.error.is_empty() {
            return Ok(report);
        }
        Err(Status::failed_precondition(format!("node {name}: {}", shortened(&report.error))))
    }
}
