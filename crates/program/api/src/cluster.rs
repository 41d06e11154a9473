//! The interface to this node's membership in a swarm.
//!
//! The crate that runs managers and agents implements it. It does not cover the cluster's objects: those are read and
//! changed through the control service, for which [`Cluster::control`] returns a channel.

use std::sync::Arc;

use futures::stream::{self, BoxStream};
use swarm_proto::Channel;
use swarm_proto::v1;

use crate::error::ApiError;

/// An error from the cluster: Docker's message, and the class that decides the HTTP status.
pub type ClusterError = ApiError;

/// The parameters of `docker swarm init`.
#[derive(Debug, Clone, Default)]
pub struct InitRequest {
    /// Where the manager listens, `address:port`; empty for the default.
    pub listen_addr: String,
    /// The address that other nodes dial: an address, an interface or `address:port`; empty to detect it.
    pub advertise_addr: String,
    /// Address or interface of the data path; empty for the advertised address.
    pub data_path_addr: String,
    /// UDP port of the data path; 0 for 4789.
    pub data_path_port: u32,
    /// Pools from which subnets of overlay networks are allocated, in CIDR notation.
    pub default_addr_pool: Vec<String>,
    /// Prefix length of those subnets; 0 for the default.
    pub subnet_size: u32,
    /// Create a new cluster from this manager's state.
    pub force_new_cluster: bool,
    /// Encrypt the manager's keys at rest.
    pub auto_lock_managers: bool,
    /// This node's availability.
    pub availability: v1::node_spec::Availability,
    /// The cluster's specification, complete with defaults.
    pub spec: v1::ClusterSpec,
}

/// The parameters of `docker swarm join`.
#[derive(Debug, Clone, Default)]
pub struct JoinRequest {
    /// Where the node listens once it is a manager; empty for the default.
    pub listen_addr: String,
    /// The address that other nodes dial; empty to detect it.
    pub advertise_addr: String,
    /// Address or interface of the data path; empty for the advertised address.
    pub data_path_addr: String,
    /// Managers to join through.
    pub remote_addrs: Vec<String>,
    /// The secret that decides the role.
    pub join_token: String,
    /// This node's availability.
    pub availability: v1::node_spec::Availability,
}

/// The parameters of `swarm restore`.
#[derive(Clone, Default)]
pub struct RestoreRequest {
    /// Where the manager listens; empty for the default.
    pub listen_addr: String,
    /// The address that other nodes dial; empty to detect it.
    pub advertise_addr: String,
    /// Address or interface of the data path; empty for the advertised address.
    pub data_path_addr: String,
    /// The backup's bytes.
    pub file: Vec<u8>,
    /// The passphrase with which the backup was encrypted.
    pub key: Option<String>,
    /// Restore even if the original swarm is still running.
    pub force: bool,
}

/// This node's state, as `docker info` names it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum LocalState {
    /// Not part of a swarm.
    #[default]
    Inactive,
    /// Joining.
    Pending,
    /// A member.
    Active,
    /// A member that can't work because of an error.
    Error,
    /// A manager that waits for its unlock key.
    Locked,
}

impl LocalState {
    /// The name in JSON and in headers.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Inactive => "inactive",
            Self::Pending => "pending",
            Self::Active => "active",
            Self::Error => "error",
            Self::Locked => "locked",
        }
    }
}

/// A manager that this node knows of.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RemoteManager {
    /// Its node ID.
    pub node_id: String,
    /// Where it listens, `address:port`.
    pub addr: String,
}

/// What this node knows of its own membership without asking other nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterStatus {
    /// Whether it is a member.
    pub state: LocalState,
    /// Its node ID, empty outside a swarm.
    pub node_id: String,
    /// Its advertised address without a port.
    pub node_addr: String,
    /// Whether it is a manager whose control service answers.
    pub control_available: bool,
    /// Why it can't work; empty if it can.
    pub error: String,
    /// A warning to show to users although the node works; usually empty.
    pub warning: String,
    /// The managers that it knows.
    pub remote_managers: Vec<RemoteManager>,
}

/// How the tasks differ from an earlier state.
#[derive(Debug)]
pub struct TaskChanges {
    /// New and changed tasks.
    pub changed: Vec<Arc<v1::Task>>,
    /// The IDs of removed tasks.
    pub removed: Vec<String>,
}

/// This node's membership in a swarm.
#[swarm_base::boxed]
pub trait Cluster: Send + Sync {
    /// Creates a swarm and returns this node's ID.
    async fn init(&self, request: InitRequest) -> Result<String, ClusterError>;

    /// Joins a swarm.
    async fn join(&self, request: JoinRequest) -> Result<(), ClusterError>;

    /// Leaves the swarm.
    async fn leave(&self, force: bool) -> Result<(), ClusterError>;

    /// Returns the cluster's state as a file, encrypted with this key, or with the unlock key if managers are locked.
    async fn backup(&self, key: Option<String>) -> Result<Vec<u8>, ClusterError>;

    /// Creates a swarm with the state in a backup, and returns this node's ID.
    async fn restore(&self, request: RestoreRequest) -> Result<String, ClusterError>;

    /// Unlocks a locked manager.
    async fn unlock(&self, key: String) -> Result<(), ClusterError>;

    /// The key that unlocks managers; empty if they are not locked.
    async fn unlock_key(&self) -> Result<String, ClusterError>;

    /// The swarm as this manager has stored it, with or without a leader.
    async fn stored_cluster(&self) -> Option<swarm_proto::v1::Cluster> {
        None
    }

    /// All tasks that this manager has stored, and then their changes. Ends when the node is no longer a manager.
    fn task_changes(&self) -> BoxStream<'static, TaskChanges> {
        Box::pin(stream::empty())
    }

    /// Whether this node is a manager of a swarm that has, or has had, users. Cheap, and never blocks.
    fn has_users(&self) -> bool {
        false
    }

    /// This manager's copy of the swarm's state, which may be a moment behind the leader's.
    fn tables(&self) -> Option<swarm_store::Tables> {
        None
    }

    /// Sends a receiver of alerts a message that says that it is a test. An error quotes the receiver only after its first line.
    async fn send_test_alert(
        &self,
        _receiver: &swarm_proto::alerts::Receiver,
    ) -> Result<(), ClusterError> {
        Err(refusal::worker())
    }
    /// Connects to the API of a manager, for a task on this worker that has the read-only socket.
    async fn connect_to_manager(&self) -> Result<Box<dyn swarm_http_client::Stream>, ClusterError> {
        Err(refusal::worker())
    }

    /// What this node knows of its own membership. Cheap, and never blocks.
    fn status(&self) -> ClusterStatus;

    /// A channel to the cluster's control and logs services; on other nodes, an error in Docker's wording.
    fn control(&self) -> Result<Channel, ClusterError>;
}

/// The errors that all implementations of [`Cluster`] share, in Docker's wording.
pub mod refusal {
    use crate::error::{ApiError, Class};

    /// The node is not part of a swarm, and the request needs the cluster's objects.
    pub fn not_a_manager() -> ApiError {
        unavailable(
            "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect this \
             node to swarm and try again.",
        )
    }

    /// The node is a worker, and the request needs the cluster's objects.
    pub fn worker() -> ApiError {
        unavailable(
            "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please \
             run this command on a manager node or promote the current node to a manager.",
        )
    }

    /// The node is a manager that has no quorum or is not ready.
    pub fn preparing() -> ApiError {
        unavailable(
            "This node is not a swarm manager. Manager is being prepared or has trouble connecting to the cluster.",
        )
    }

    /// The node is not part of a swarm that it could leave.
    pub fn no_swarm() -> ApiError {
        unavailable("This node is not part of a swarm")
    }

    /// The node is already a member.
    pub fn already_in_swarm() -> ApiError {
        unavailable(
            "This node is already part of a swarm. Use \"docker swarm leave\" to leave this swarm and join another \
             one.",
        )
    }

    /// Joining continues in the background.
    pub fn join_timeout() -> ApiError {
        unavailable(
            "Timeout was reached before node joined. The attempt to join the swarm will continue in the background. \
             Use the \"docker info\" command to see the current swarm status of your node.",
        )
    }

    /// The manager waits for its unlock key.
    pub fn locked() -> ApiError {
        unavailable(
            "Swarm is encrypted and needs to be unlocked before it can be used. Please use \"docker swarm unlock\" \
             to unlock it.",
        )
    }

    /// There is nothing to unlock.
    pub fn not_locked() -> ApiError {
        ApiError::new(Class::Conflict, "swarm is not locked")
    }

    /// The key is wrong.
    pub fn invalid_unlock_key() -> ApiError {
        ApiError::new(Class::Unauthorized, "swarm could not be unlocked: invalid key provided")
    }

    fn unavailable(message: &str) -> ApiError {
        ApiError::unavailable(message)
    }
}
