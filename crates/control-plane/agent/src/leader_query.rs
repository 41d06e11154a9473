//! Uses a heartbeat to ask any manager whether the leader can be reached through it and still knows this node's
//! session.
//!
//! Every manager forwards heartbeats to the leader, including stock ones. If the session still exists, the query also
//! counts as a heartbeat.

use std::time::Duration;

use swarm_proto::v1::HeartbeatRequest;
use swarm_proto::v1::dispatcher_client::DispatcherClient;
use tonic::{Code, Status};

use crate::connector::Connection;

/// How long to wait for an answer, unless the manager is known to be slow.
pub(crate) const ANSWER_MAX: Duration = Duration::from_secs(3);

/// Asks one manager, and waits for `limit` at most.
pub(crate) async fn ask(
    connection: Connection,
    session_id: &str,
    limit: Duration,
) -> Result<(), Status> {
    let mut client = DispatcherClient::new(connection.channel);
    let answer = client.heartbeat(HeartbeatRequest { session_id: session_id.to_owned() });
    match tokio::time::timeout(limit, answer).await {
        Ok(answer) => answer.map(drop),
        Err(_) => Err(Status::deadline_exceeded("a heartbeat was not answered")),
    }
}

/// Whether the answer came from the leader, possibly forwarded: the leader has this session, another one of this node
/// or none.
pub(crate) fn is_from_leader(code: Code) -> bool {
    matches!(code, Code::Ok | Code::NotFound | Code::InvalidArgument)
}
