//! Follows the managers' stream of endpoints for the length of a session, and applies it to the node.

use swarm_base::log::causes;
use swarm_mixed_overlay::MixedOverlays;
use swarm_overlay::{Overlays, PathReport};
use swarm_proto::Channel;
use swarm_proto::endpoints::endpoints_client::EndpointsClient;
use swarm_proto::endpoints::{AcknowledgeRequest, FollowRequest, Frame, ReportRequest};
use swarm_proto::report;
use tokio::sync::watch;
use tonic::{Code, Status, Streaming};

use super::proxy::Proxies;

/// A snapshot takes about 150 bytes for each endpoint.
const FRAME_BYTES_MAX: usize = 256 << 20;

/// Returns when the stream has ended. The node then keeps what it knows.
pub(super) async fn follow(
    overlays: &Overlays,
    mixed: &MixedOverlays,
    proxies: &Proxies,
    channel: Channel,
    session_id: &str,
) -> Result<(), Status> {
    let mut client =
        EndpointsClient::new(channel.clone()).max_decoding_message_size(FRAME_BYTES_MAX);
    let frames = match client.follow(FollowRequest { session_id: session_id.to_owned() }).await {
        Ok(frames) => frames.into_inner(),
        // A stock manager.
        Err(status) if status.code() == Code::Unimplemented => {
            match mixed.follow_without_frames().await {}
        }
        Err(status) => return Err(status),
    };
    let _end = EndOnDrop(mixed);
    let (applied, mut to_acknowledge) = watch::channel(0);
    let (checked, mut to_report) = watch::channel(ReportRequest::default());
    let mut reporter = client.clone();
    let report = async {
        while to_report.changed().await.is_ok() {
            let report = to_report.borrow_and_update().clone();
            reporter.report(ReportRequest { session_id: session_id.to_owned(), ..report }).await?;
        }
        Ok(())
    };
    // Frames do not wait for acknowledgements, and one acknowledgement covers all frames before it.
    let acknowledge = async {
        while to_acknowledge.changed().await.is_ok() {
            let sequence = *to_acknowledge.borrow_and_update();
            proxies.drain().await;
            client
                .acknowledge(AcknowledgeRequest { session_id: session_id.to_owned(), sequence })
                .await?;
        }
        Ok(())
    };
    tokio::select! {
        ended = apply(overlays, mixed, frames, &applied, &checked) => ended,
        ended = report => ended,
        never = proxies.follow(channel) => match never {},
        ended = acknowledge => ended,
    }
}

/// The session may be dropped at any moment.
struct EndOnDrop<'a>(&'a MixedOverlays);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        self.0.end_frames();
    }
}

async fn apply(
    overlays: &Overlays,
    mixed: &MixedOverlays,
    mut frames: Streaming<Frame>,
    applied: &watch::Sender<u64>,
    checked: &watch::Sender<ReportRequest>,
) -> Result<(), Status> {
    while let Some(frame) = frames.message().await? {
        if frame.check_id != 0 {
            checked.send_replace(check(overlays, mixed, frame).await);
            continue;
        }
        let to_acknowledge = frame.wants_acknowledgement.then_some(frame.sequence);
        mixed.apply(frame).await.map_err(|error| Status::aborted(error.to_string()))?;
        if let Some(sequence) = to_acknowledge {
            applied.send_replace(sequence);
        }
    }
    Ok(())
}

/// Later frames wait, since the snapshot describes exactly the earlier ones.
async fn check(overlays: &Overlays, mixed: &MixedOverlays, mut snapshot: Frame) -> ReportRequest {
    let check_id = snapshot.check_id;
    let absent = std::mem::take(&mut snapshot.absent_peers);
    let mut found = mixed.check(snapshot).await.unwrap_or_else(|error| vec![error.to_string()]);
    let paths = overlays.check_paths(&absent).await.unwrap_or_else(|error| {
        found.push(format!("the node can't send probes: {}", causes(&error)));
        PathReport::default()
    });
    ReportRequest {
        check_id,
        differences: report::bounded(&found),
        path_faults: paths.faults,
        lacks_address: paths.lacks_address,
        ..ReportRequest::default()
    }
}
