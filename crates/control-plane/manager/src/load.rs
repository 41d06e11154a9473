//! The gRPC service `Load`: passes the nodes' reports to the scaler.

use swarm_dispatcher::Dispatcher;
use swarm_orchestrator::Reports;
use swarm_proto::load::load_server::Load;
use swarm_proto::load::{ReportRequest, ReportResponse};
use swarm_store::Store;
use tonic::{Request, Response, Status};

/// Serves the nodes that have a session with the dispatcher.
#[derive(Clone)]
pub(crate) struct LoadService {
    pub(crate) store: Store,
    pub(crate) dispatcher: Dispatcher,
    pub(crate) reports: Reports,
}

#[swarm_base::boxed]
impl Load for LoadService {
    async fn report(
        &self,
        request: Request<ReportRequest>,
    ) -> Result<Response<ReportResponse>, Status> {
        let node_id = self.dispatcher.node_in_session(&request, &request.get_ref().session_id)?;
        self.reports.add(&self.store.view(), &node_id, request.into_inner().tasks);
        Ok(Response::new(ReportResponse {}))
    }
}
