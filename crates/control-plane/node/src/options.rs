//! The daemon's settings for a node, the options of the user's commands, and the node's status.

use std::path::PathBuf;
use std::sync::Arc;

use ipnet::Ipv4Net;
use swarm_agent::Executor;
use swarm_manager::BackupDirectory;
use swarm_proto::id::NodeId;
use swarm_proto::v1::ClusterSpec;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::watch_message::Event;
use tokio::sync::mpsc;

use crate::addresses::{Addresses, Given, resolve};
use crate::error::NodeError;
use crate::listen_host;

/// What a node needs from its daemon.
pub struct NodeConfig {
    /// The directory of the membership's state, normally `<data-root>/swarm`.
    pub directory: PathBuf,
    /// Runs tasks.
    pub executor: Arc<dyn Executor>,
    /// The address or interface to advertise if a command gives none (`--swarm-default-advertise-addr`).
    pub default_advertise: String,
    /// Returns the engine's own subnets, which are never advertised.
    pub managed_subnets: Box<dyn Fn() -> Vec<Ipv4Net> + Send + Sync>,
    /// Where and how often a manager saves backups automatically. None turns them off.
    pub backups: Option<BackupDirectory>,
    /// Receives the cluster's changes, except those of tasks, while this node is a manager.
    pub listener_of_changes: mpsc::Sender<Event>,
    /// Receives the connections of users and workers to the Docker API, while this node is a manager.
    pub reception: swarm_access::Reception,
}

/// The options of `docker swarm init`.
#[derive(Debug, Clone, Default)]
pub struct InitOptions {
    /// Where the manager listens; empty for the default.
    pub listen_addr: String,
    /// The address that other nodes dial; empty to detect it.
    pub advertise_addr: String,
    /// The data path's address; empty for the advertised one.
    pub data_path_addr: String,
    /// The data path's UDP port.
    pub data_path_port: u32,
    /// Pools of overlay subnets.
    pub default_address_pool: Vec<String>,
    /// Prefix length of overlay subnets.
    pub subnet_size: u32,
    /// This node's availability.
    pub availability: Availability,
    /// The cluster's settings.
    pub spec: ClusterSpec,
    /// Creates a new cluster with only this manager from its existing data, and drops all other managers.
    pub force_new_cluster: bool,
}

/// The options of `swarm restore`.
#[derive(Debug, Clone, Default)]
pub struct RestoreOptions {
    /// Where the manager listens; empty for the default.
    pub listen_addr: String,
    /// The address that other nodes dial; empty to detect it.
    pub advertise_addr: String,
    /// The data path's address; empty for the advertised one.
    pub data_path_addr: String,
    /// The backup's bytes.
    pub file: Vec<u8>,
    /// The backup's encryption key.
    pub key: Option<String>,
    /// Restore it even if its swarm is still running, which makes two swarms with one ID.
    pub force: bool,
}

/// The options of `docker swarm join`.
#[derive(Debug, Clone, Default)]
pub struct JoinOptions {
    /// Where the node listens as a manager; empty for the default.
    pub listen_addr: String,
    /// The address that other nodes dial; empty to detect it.
    pub advertise_addr: String,
    /// The data path's address; empty for the advertised one.
    pub data_path_addr: String,
    /// Managers to join through.
    pub remote_addrs: Vec<String>,
    /// The token, which decides the role.
    pub join_token: String,
    /// This node's availability.
    pub availability: Availability,
}

/// The state of a node's membership.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum LocalState {
    /// Not a member.
    #[default]
    Inactive,
    /// Joining.
    Pending,
    /// A member.
    Active,
    /// A member that failed to start.
    Error,
    /// A manager that waits for its unlock key.
    Locked,
}

/// A node's membership as the node itself knows it.
#[derive(Debug, Clone, Default)]
pub struct NodeStatus {
    /// The state of the membership.
    pub state: LocalState,
    /// Its ID; empty if it is not a member.
    pub node_id: NodeId,
    /// Its advertised IP address; may be empty.
    pub node_addr: String,
    /// Whether it is a manager.
    pub is_manager: bool,
    /// Why it failed to start, or has no contact with its swarm.
    pub error: String,
    /// A warning for users of a working node; usually empty.
    pub warning: String,
    /// The known managers: node ID and `ip:port`.
    pub managers: Vec<(String, String)>,
}

/// Addresses as the user gave them; see [`InitOptions`].
pub(crate) struct GivenAddresses<'a> {
    pub(crate) listen: &'a str,
    pub(crate) advertise: &'a str,
    pub(crate) data_path: &'a str,
}

impl NodeConfig {
    /// Resolves the given addresses on this machine. The first manager must be able to determine its own.
    pub(crate) async fn resolve(
        &self,
        given: &GivenAddresses<'_>,
        is_first_manager: bool,
    ) -> Result<Addresses, NodeError> {
        let listen = listen_host::as_address(given.listen).await;
        let given = Given {
            listen: &listen,
            advertise: given.advertise,
            data_path: given.data_path,
            default_advertise: &self.default_advertise,
            managed: &(self.managed_subnets)(),
        };
        resolve(&given, is_first_manager)
    }
}

impl InitOptions {
    pub(crate) fn addresses(&self) -> GivenAddresses<'_> {
        GivenAddresses {
            listen: &self.listen_addr,
            advertise: &self.advertise_addr,
            data_path: &self.data_path_addr,
        }
    }
}

impl RestoreOptions {
    pub(crate) fn addresses(&self) -> GivenAddresses<'_> {
        GivenAddresses {
            listen: &self.listen_addr,
            advertise: &self.advertise_addr,
            data_path: &self.data_path_addr,
        }
    }
}

impl JoinOptions {
    pub(crate) fn addresses(&self) -> GivenAddresses<'_> {
        GivenAddresses {
            listen: &self.listen_addr,
            advertise: &self.advertise_addr,
            data_path: &self.data_path_addr,
        }
    }
}
