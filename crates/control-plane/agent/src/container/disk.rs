//! Tells the leader how full the node's disk is.

use swarm_housekeeping::Housekeeper;
use swarm_proto::Channel;
use swarm_proto::reports::ReportDiskRequest;
use swarm_proto::reports::reports_client::ReportsClient;
use swarm_proto::v1::NodeDescription;
use tonic::{Code, Status};

/// Sends each report that follows the one in the description, for the length of a session.
pub(super) async fn report(
    housekeeper: &Housekeeper,
    channel: Channel,
    session_id: &str,
    described: &NodeDescription,
) -> Result<(), Status> {
    let mut client = ReportsClient::new(channel);
    let mut reports = housekeeper.reports();
    let mut current = described.clone();
    while let Ok(disk) = reports
        .wait_for(|disk| disk.as_ref() != current.disk.as_deref())
        .await
        .map(|disk| disk.clone())
    {
        current.set_disk(disk.clone());
        match client
            .report_disk(ReportDiskRequest { session_id: session_id.to_owned(), disk })
            .await
        {
            Err(status) if status.code() != Code::Unimplemented => return Err(status),
            _ => {}
        }
    }
    Ok(())
}
