//! The gRPC service `Reports`: a node says what it sees. Only the state of its disk goes into the store, since the
//! scheduler needs that.

use std::time::{Instant, SystemTime};

use prost::Message;
use swarm_proto::reports::reports_server::Reports;
use swarm_proto::reports::{
    ObservedNode, ReportDiskRequest, ReportDiskResponse, ReportRequest, ReportResponse,
};
use swarm_proto::timestamp::unix_ms;
use tonic::{Request, Response, Status};

use crate::Dispatcher;
use crate::node_reports::Received;

/// Our own nodes usually send less than a kilobyte.
const REPORT_BYTES_MAX: usize = 128 << 10;

impl Dispatcher {
    /// The reports of the nodes that are up.
    ///
    /// # Errors
    /// If the caller is no manager, or this manager does not lead.
    pub async fn observed_nodes<T>(
        &self,
        request: &Request<T>,
    ) -> Result<Vec<ObservedNode>, Status> {
        let leadership = self.for_manager(request).await?;
        let reports = leadership.reports.lock().clone();
        Ok(reports.current(&leadership.store.view(), Instant::now(), unix_ms(SystemTime::now())))
    }
}

#[tonic::async_trait]
impl Reports for Dispatcher {
    async fn report(
        &self,
        request: Request<ReportRequest>,
    ) -> Result<Response<ReportResponse>, Status> {
        let (caller, leadership) = self.in_session(&request, &request.get_ref().session_id)?;
        check_size(request.get_ref())?;
        let ReportRequest { report, clock_ms, .. } = request.into_inner();
        let received =
            Received { report: report.unwrap_or_default(), clock_ms, at: Instant::now() };
        leadership.reports.lock().insert(caller.node_id, received);
        Ok(Response::new(ReportResponse {}))
    }

    async fn report_disk(
        &self,
        request: Request<ReportDiskRequest>,
    ) -> Result<Response<ReportDiskResponse>, Status> {
        let (caller, leadership) = self.in_session(&request, &request.get_ref().session_id)?;
        check_size(request.get_ref())?;
        let disk = request.into_inner().disk;
        leadership.writer.commit(|batch| batch.set_disk(caller.node_id, disk)).await?;
        Ok(Response::new(ReportDiskResponse {}))
    }
}

fn check_size(report: &impl Message) -> Result<(), Status> {
    if report.encoded_len() > REPORT_BYTES_MAX {
        return Err(Status::invalid_argument("the report is too large"));
    }
    Ok(())
}
