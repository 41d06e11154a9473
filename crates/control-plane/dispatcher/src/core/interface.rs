//! The events that the core takes, and the commands with which it answers.

use std::time::Duration;

use swarm_proto::id::{NodeId, SessionId};
use swarm_proto::v1::node_status::State;

use crate::error::SessionError;

/// Identifies a session stream, to distinguish the end of an old stream from the end of the latest.
pub type StreamId = u64;

/// A node in the store when this manager becomes leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownNode {
    /// The node.
    pub node_id: NodeId,
    /// Whether it was already marked as down.
    pub is_down: bool,
    /// Whether it runs our own agent, which finds a new leader quickly.
    pub is_swift: bool,
    /// Whether it has announced a restart of its daemon, and has not registered since.
    pub is_restarting: bool,
    /// The address of its last call; empty if unknown.
    pub addr: String,
    /// Its round trip to the leader with which it last registered.
    pub round_trip: Duration,
}

/// An input of the core.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// This manager became leader; these are all nodes of the cluster.
    Lead(Vec<KnownNode>),
    /// The cluster's heartbeat period was changed.
    Configure(Duration),
    /// A node requests a session.
    Register(Registration),
    /// A node has waited for the answer to its registration until now, and could send no heartbeat meanwhile.
    KeptWaiting {
        /// The node.
        node_id: NodeId,
        /// The stream that will carry its session.
        stream: StreamId,
    },
    /// A node sent a heartbeat over its connection.
    Heartbeat {
        /// The node.
        node_id: NodeId,
        /// Its session.
        session_id: SessionId,
    },
    /// A node sent a heartbeat over UDP, which says nothing about its connection.
    Datagram {
        /// The node.
        node_id: NodeId,
        /// Its session.
        session_id: SessionId,
    },
    /// A node has measured its round trip to this manager with its datagrams, which no other manager forwards.
    Measured {
        /// The node.
        node_id: NodeId,
        /// Its session.
        session_id: SessionId,
        /// The round trip, which replaces that of the registration.
        round_trip: Duration,
    },
    /// The registration that was just accepted came through another manager, so its round trip spans two links.
    Forwarded {
        /// The node.
        node_id: NodeId,
        /// Its session.
        session_id: SessionId,
        /// The round trip of the slower link.
        longer_hop: Duration,
    },
    /// A node is alive, but has no session in this term, or has not learned of its session yet.
    SignOfLife(NodeId),
    /// A node of a retired version has asked for a session. The answer is a refusal if the node is now *unknown*, and none
    /// if it has a working session, so that the caller must be a copy.
    TurnedAway(NodeId),
    /// A session stream broke, or the peer closed it.
    StreamEnded {
        /// The node.
        node_id: NodeId,
        /// The stream.
        stream: StreamId,
    },
    /// The node's daemon is about to end, and its containers keep running.
    Restarting(NodeId),
    /// The node has stopped its tasks, since its machine shuts down.
    ShutDown(NodeId),
    /// The node was removed from the cluster.
    NodeRemoved(NodeId),
    /// Time has passed; due at [`Core::wakeup`](super::Core::wakeup).
    Tick,
}

/// A node's request for a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    /// The node.
    pub node_id: NodeId,
    /// The session that it wants to resume; empty if none.
    pub session_id: SessionId,
    /// The ID for a new session, if one is created.
    pub fresh_session_id: SessionId,
    /// The stream that will carry the session.
    pub stream: StreamId,
    /// Whether it runs our own agent, which supports short heartbeat periods.
    pub is_swift: bool,
    /// The caller's address; empty for a call from this process.
    pub addr: String,
    /// The round trip to the caller, also through a manager that forwards the call.
    pub round_trip: Duration,
}

/// What the driver has to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Answers a registration: the node has this session now.
    Accept {
        /// The node.
        node_id: NodeId,
        /// The session's ID.
        session_id: SessionId,
    },
    /// Answers a heartbeat: the time until the next one.
    NextHeartbeat(Duration),
    /// Answers a registration or heartbeat with an error.
    Refuse(SessionError),
    /// Warns the operator about a clone: another machine with the certificate of a live node. Once for each clone.
    ReportClone {
        /// The node.
        node_id: NodeId,
        /// The node's address.
        addr: String,
        /// The clone's address.
        clone_addr: String,
    },
    /// Ends all streams of a session.
    CloseSession {
        /// The node.
        node_id: NodeId,
        /// The session.
        session_id: SessionId,
        /// The error that its streams end with.
        reason: SessionError,
    },
    /// Writes a node's state. The driver itself writes READY on `Accept`, since it knows the description and the
    /// address.
    SetState {
        /// The node.
        node_id: NodeId,
        /// Its new state.
        state: State,
        /// The reason.
        message: &'static str,
    },
    /// Moves the node's unfinished tasks to ORPHANED.
    OrphanTasks {
        /// The node.
        node_id: NodeId,
    },
}
