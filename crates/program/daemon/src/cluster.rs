//! Implements the API's [`Cluster`] with a node: converts requests and results between the types of both crates.

use futures::stream::BoxStream;
use swarm_access::Reception;
use swarm_agent::StateRequest;
use swarm_api::{
    ApiError, Cluster, ClusterError, ClusterStatus, InitRequest, JoinRequest, LocalState,
    RemoteManager, RestoreRequest, TaskChanges,
};
use swarm_http_client::Stream;
use swarm_manager::BackupKey;
use swarm_node::{
    InitOptions, JoinOptions, LocalState as NodeState, Node, NodeError, RestoreOptions,
};
use swarm_proto::Channel;

use crate::cluster_store::INCOMPATIBLE;

/// A node that serves as the API's [`Cluster`].
pub(crate) struct NodeCluster {
    pub(crate) node: Node,
    pub(crate) reception: Reception,
    /// The daemon has a cluster store, so the node must stay out of swarms.
    pub(crate) has_store: bool,
}

impl NodeCluster {
    fn check_compatible(&self) -> Result<(), ClusterError> {
        if self.has_store { Err(ApiError::system(INCOMPATIBLE)) } else { Ok(()) }
    }
}

#[swarm_base::boxed]
impl Cluster for NodeCluster {
    async fn init(&self, request: InitRequest) -> Result<String, ClusterError> {
        self.check_compatible()?;
        let options = InitOptions {
            listen_addr: request.listen_addr,
            advertise_addr: request.advertise_addr,
            data_path_addr: request.data_path_addr,
            data_path_port: request.data_path_port,
            default_address_pool: request.default_addr_pool,
            subnet_size: request.subnet_size,
            availability: request.availability,
            spec: request.spec,
            force_new_cluster: request.force_new_cluster,
        };
        self.node.init(options).await.map_err(|error| to_api_error(&error))
    }

    async fn join(&self, request: JoinRequest) -> Result<(), ClusterError> {
        self.check_compatible()?;
        let options = JoinOptions {
            listen_addr: request.listen_addr,
            advertise_addr: request.advertise_addr,
            data_path_addr: request.data_path_addr,
            remote_addrs: request.remote_addrs,
            join_token: request.join_token,
            availability: request.availability,
        };
        self.node.join(options).await.map_err(|error| to_api_error(&error))
    }

    async fn leave(&self, force: bool) -> Result<(), ClusterError> {
        self.node.leave(force).await.map_err(|error| to_api_error(&error))
    }

    async fn backup(&self, key: Option<String>) -> Result<Vec<u8>, ClusterError> {
        let key = key.map_or(BackupKey::UnlockKey, BackupKey::Passphrase);
        self.node.backup(key).await.map_err(|error| to_api_error(&error))
    }

    async fn restore(&self, request: RestoreRequest) -> Result<String, ClusterError> {
        self.check_compatible()?;
        let options = RestoreOptions {
            listen_addr: request.listen_addr,
            advertise_addr: request.advertise_addr,
            data_path_addr: request.data_path_addr,
            file: request.file,
            key: request.key,
            force: request.force,
        };
        self.node.restore(options).await.map_err(|error| to_api_error(&error))
    }

    async fn unlock(&self, key: String) -> Result<(), ClusterError> {
        self.node.unlock(&key).await.map_err(|error| to_api_error(&error))
    }

    async fn unlock_key(&self) -> Result<String, ClusterError> {
        self.node.unlock_key().await.map_err(|error| to_api_error(&error))
    }

    fn task_changes(&self) -> BoxStream<'static, TaskChanges> {
        Box::pin(crate::task_changes::follow(self.node.clone()))
    }

    async fn stored_cluster(&self) -> Option<swarm_proto::v1::Cluster> {
        self.node.stored_cluster().await
    }

    fn has_users(&self) -> bool {
        self.reception.has_users()
    }

    fn tables(&self) -> Option<swarm_store::Tables> {
        self.reception.tables()
    }

    async fn send_test_alert(
        &self,
        receiver: &swarm_proto::alerts::Receiver,
    ) -> Result<(), ClusterError> {
        let sent =
            swarm_alerts::send_test(receiver, &crate::monitor::origin(&self.reception)).await;
        sent.map_err(|error| ApiError::unavailable(error.with_description()))
    }

    async fn connect_to_manager(&self) -> Result<Box<dyn Stream>, ClusterError> {
        let stream = self.node.connect_to_api().await.map_err(|error| to_api_error(&error))?;
        Ok(Box::new(stream))
    }

    fn status(&self) -> ClusterStatus {
        let status = self.node.status();
        let managers = status.managers.into_iter();
        ClusterStatus {
            state: match status.state {
                NodeState::Inactive => LocalState::Inactive,
                NodeState::Pending => LocalState::Pending,
                NodeState::Active => LocalState::Active,
                NodeState::Error => LocalState::Error,
                NodeState::Locked => LocalState::Locked,
            },
            node_id: status.node_id.into(),
            node_addr: status.node_addr,
            control_available: status.is_manager,
            error: status.error,
            warning: status.warning,
            remote_managers: managers
                .map(|(node_id, addr)| RemoteManager { node_id, addr })
                .collect(),
        }
    }

    fn control(&self) -> Result<Channel, ClusterError> {
        self.node.control().map_err(|error| to_api_error(&error))
    }
}

fn to_api_error(error: &NodeError) -> ApiError {
    ApiError::new(error.class(), error.to_string())
}

/// Answers the requests of jobs with the label `swarm.api=backup`.
pub(crate) async fn supply_backup_jobs(
    node: Node,
    mut requests: tokio::sync::mpsc::Receiver<StateRequest>,
) {
    while let Some(StateRequest { is_for_repository, answer }) = requests.recv().await {
        let key = if is_for_repository { BackupKey::OfRepository } else { BackupKey::UnlockKey };
        // The job may have been stopped meanwhile.
        let _ = answer.send(node.backup(key).await.map_err(|error| error.to_string()));
    }
}
