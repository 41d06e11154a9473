//! The settings of an agent.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use swarm_proto::id::NodeId;
use swarm_proto::v1::{NodeTlsInfo, SessionMessage};
use tokio::sync::{mpsc, watch};

use crate::connector::Connector;
use crate::controller::Executor;

/// Where other nodes reach this one's tunnels, as in `DataPath`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TunnelAddress {
    /// An IP address; empty for the one that managers see.
    pub own: String,
    /// Whether the node has chosen that address, and not its user.
    pub is_detected: bool,
    /// The address that a NAT gives the node.
    pub seen: Option<IpAddr>,
}

/// What an agent needs to run.
pub struct AgentConfig {
    /// This node's ID.
    pub node_id: NodeId,
    /// The directory of the task records.
    pub directory: PathBuf,
    /// Runs tasks.
    pub executor: Arc<dyn Executor>,
    /// Provides connections to managers.
    pub connector: Arc<dyn Connector>,
    /// The root and issuer of this node's certificate, which managers compare with the cluster's root.
    pub tls_info: watch::Receiver<NodeTlsInfo>,
    /// Where other nodes reach this one's tunnels. The node registers again when it is told of a change.
    pub data_path_addr: watch::Receiver<TunnelAddress>,
    /// Why the node's automatic backup fails; empty if it does not.
    pub backup_error: watch::Receiver<String>,
    /// Receives the managers' session messages: this node's object, the managers, keys and the root CA.
    pub messages: mpsc::Sender<SessionMessage>,
}
