//! The gRPC service `Reports`: a node says what it sees. Only the state of its disk goes into the store, since the
//! scheduler needs that.

use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime};

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use prost::Message;
use swarm_proto::id::NodeId;
use swarm_proto::reports::reports_server::Reports;
use swarm_proto::reports::{
    FollowRoundsRequest, HostPort, ObservedNode, ReportDiskRequest, ReportDiskResponse,
    ReportRequest, ReportResponse, Round,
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

    /// Asks all nodes for new reports. Returns when those that are up have sent them, or after `limit`.
    ///
    /// # Errors
    /// If this manager does not lead, or has lost its reports with its leadership.
    pub async fn refresh_reports(&self, limit: Duration) -> Result<(), Status> {
        self.find_taken_ports(Vec::new(), limit).await.map(drop)
    }

    /// Like [`Self::refresh_reports`], and asks which of these ports the nodes' programs have. The result lacks the nodes
    /// that have not answered, and may have other ports too.
    ///
    /// # Errors
    /// If this manager does not lead, or has lost its reports with its leadership.
    pub async fn find_taken_ports(
        &self,
        ports: Vec<HostPort>,
        limit: Duration,
    ) -> Result<BTreeMap<NodeId, Vec<HostPort>>, Status> {
        let leadership = self.leadership()?;
        let open = leadership.rounds.begin(ports);
        let round = open.number;
        let mut arrivals = leadership.rounds.arrivals.subscribe();
        let is_complete = || leadership.reports.lock().is_complete(&leadership.store.view(), round);
        let completion = async { while !is_complete() && arrivals.changed().await.is_ok() {} };
        // A node that has not answered keeps its last report.
        let _ = tokio::time::timeout(limit, completion).await;
        self.leadership()?;
        Ok(leadership.reports.lock().taken_ports(round))
    }
}

#[swarm_base::boxed]
impl Reports for Dispatcher {
    type FollowRoundsStream = BoxStream<'static, Result<Round, Status>>;

    async fn follow_rounds(
        &self,
        request: Request<FollowRoundsRequest>,
    ) -> Result<Response<Self::FollowRoundsStream>, Status> {
        let (_, leadership) = self.in_session(&request, &request.get_ref().session_id)?;
        let mut questions = leadership.rounds.questions.subscribe();
        // A round may have begun before this session.
        questions.mark_changed();
        let rounds = stream::unfold(questions, |mut questions| async {
            questions.changed().await.ok()?;
            let round = questions.borrow_and_update().round();
            Some((Ok(round), questions))
        });
        Ok(Response::new(rounds.boxed()))
    }

    async fn report(
        &self,
        request: Request<ReportRequest>,
    ) -> Result<Response<ReportResponse>, Status> {
        let (caller, leadership) = self.in_session(&request, &request.get_ref().session_id)?;
        check_size(request.get_ref())?;
        let ReportRequest { report, clock_ms, round, taken_ports, .. } = request.into_inner();
        let received = Received {
            report: report.unwrap_or_default(),
            clock_ms,
            at: Instant::now(),
            round,
            taken_ports,
        };
        leadership.reports.lock().insert(caller.node_id, received);
        leadership.rounds.arrivals.send_replace(());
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
