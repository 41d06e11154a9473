//! Errors of dispatcher calls and their gRPC statuses, with SwarmKit's messages.

use swarm_proto::id::NodeId;
use swarm_task_rules::level::RETIRED;
use tonic::Status;

/// Why a node has no session, or a different one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    /// The node has no session with this dispatcher.
    #[error("node not registered")]
    NotRegistered,
    /// The node has another session.
    #[error("session invalid")]
    Invalid,
    /// The cluster has no such node.
    #[error("node not found")]
    NodeNotFound,
    /// The node requests new sessions too often.
    #[error("node {node_id} exceeded rate limit count of registrations")]
    RateLimited {
        /// The node.
        node_id: NodeId,
    },
    /// Another machine has the node's certificate and its session.
    #[error(
        "node {node_id} is already connected from {}, and this machine is a copy of that one: run \"docker swarm leave\" \
         on one of them, and join again",
        place(.addr)
    )]
    Copied {
        /// The node.
        node_id: NodeId,
        /// The other machine's address; empty if unknown.
        addr: String,
    },
    /// The node's version no longer runs beside this one.
    #[error("this node {RETIRED}")]
    Retired,
    /// This manager is not the leader, or not yet.
    #[error("dispatcher is stopped")]
    Stopped,
}

fn place(addr: &str) -> &str {
    if addr.is_empty() { "elsewhere" } else { addr }
}

impl From<SessionError> for Status {
    fn from(error: SessionError) -> Self {
        let message = error.to_string();
        match error {
            SessionError::NotRegistered | SessionError::NodeNotFound => Status::not_found(message),
            SessionError::Invalid => Status::invalid_argument(message),
            SessionError::RateLimited { .. } => Status::unavailable(message),
            // After this code, `docker info` on the node keeps showing the message.
            SessionError::Copied { .. } | SessionError::Retired => Status::already_exists(message),
            SessionError::Stopped => Status::aborted(message),
        }
    }
}
