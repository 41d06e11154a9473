//! Lets simulated nodes follow the endpoints of their networks, and records when each frame arrives.

use std::time::SystemTime;

use parking_lot::Mutex;
use swarm_proto::Channel;
use swarm_proto::codec::LeanCodec;
use swarm_proto::endpoints::endpoints_client::EndpointsClient;
use swarm_proto::endpoints::{AcknowledgeRequest, FollowRequest};
use tokio::sync::watch;
use tonic::Status;
use tonic::codegen::http::uri::PathAndQuery;

/// The sequences of a node's frames, each with the time of its arrival.
pub(crate) type Arrivals = Vec<(u64, SystemTime)>;

/// A frame without its records. Real nodes have a machine each to decode them.
#[derive(Clone, PartialEq, prost::Message)]
struct Header {
    #[prost(uint64, tag = "1")]
    sequence: u64,
    #[prost(bool, tag = "3")]
    wants_acknowledgement: bool,
}

/// Follows for the length of a session.
pub(crate) async fn follow(
    channel: Channel,
    session_id: &str,
    arrivals: &Mutex<Arrivals>,
) -> Result<(), Status> {
    let mut grpc = tonic::client::Grpc::new(channel.clone()).max_decoding_message_size(usize::MAX);
    grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let request = tonic::Request::new(FollowRequest { session_id: session_id.to_owned() });
    let path = PathAndQuery::from_static("/swarm.v1.Endpoints/Follow");
    let codec = LeanCodec::<FollowRequest, Header>::default();
    let mut frames = grpc.server_streaming(request, path, codec).await?.into_inner();
    let (owed, mut due) = watch::channel(0);
    let receive = async {
        while let Some(frame) = frames.message().await? {
            let arrival = (frame.sequence, SystemTime::now());
            arrivals.lock().push(arrival);
            if frame.wants_acknowledgement {
                owed.send_replace(frame.sequence);
            }
        }
        Ok(())
    };
    let acknowledge = async {
        let mut client = EndpointsClient::new(channel);
        while due.changed().await.is_ok() {
            let session_id = session_id.to_owned();
            let sequence = *due.borrow_and_update();
            client.acknowledge(AcknowledgeRequest { session_id, sequence }).await?;
        }
        Ok(())
    };
    tokio::select! {
        ended = receive => ended,
        ended = acknowledge => ended,
    }
}
