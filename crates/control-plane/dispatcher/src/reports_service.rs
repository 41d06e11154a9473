//! The gRPC service `Reports`: a node says how full its disk is. The scheduler needs that, so it goes into the store.

use prost::Message as _;
use swarm_proto::reports::reports_server::Reports;
use swarm_proto::reports::{ReportDiskRequest, ReportDiskResponse};
use tonic::{Request, Response, Status};

use crate::Dispatcher;

/// Our own nodes send about a kilobyte.
const REPORT_BYTES_MAX: usize = 64 << 10;

#[tonic::async_trait]
impl Reports for Dispatcher {
    async fn report_disk(
        &self,
        request: Request<ReportDiskRequest>,
    ) -> Result<Response<ReportDiskResponse>, Status> {
        let (caller, leadership) = self.in_session(&request, &request.get_ref().session_id)?;
        if request.get_ref().encoded_len() > REPORT_BYTES_MAX {
            return Err(Status::invalid_argument("the report is too large"));
        }
        let disk = request.into_inner().disk;
        leadership.writer.commit(|batch| batch.set_disk(caller.node_id, disk)).await?;
        Ok(Response::new(ReportDiskResponse {}))
    }
}
