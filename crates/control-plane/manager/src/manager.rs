//! One manager: its store on a Raft member, its services for nodes, and its duties as the leader.
//!
//! A manager creates a cluster, resumes from its log or joins other managers. It starts to serve before it is a member,
//! because the others check that before they admit it. Mirrors SwarmKit's `manager.Manager`.

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;

use swarm_ca::{CaError, CertificateFiles, Identity, TlsMaterials};
use swarm_heartbeat::Listener;
use swarm_proto::Channel;
use swarm_proto::v1::Node;
use swarm_proto::v1::watch_message::Event;
use swarm_raft::{RaftError, RaftNode, Seed};
use swarm_store::{Kind, Store, Tables};
use swarm_transport::Renewer;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tonic::Status;
use tracing::info;

use crate::backup::BackupSource;
use crate::bootstrap::Bootstrap;
use crate::group::{Group, RaftRuntime, joining};
use crate::member_file::MemberFileError;
use crate::metrics::MetricsView;
use crate::services::Server;
use crate::task_thread::TaskThread;
use crate::timing::Measurements;

/// The settings of a manager.
pub struct ManagerConfig {
    /// The directory of the Raft log.
    pub raft_dir: PathBuf,
    /// The first manager's Raft ID. 0 if the log's directory or the other managers provide it.
    pub raft_id: u64,
    /// Accepts connections from nodes.
    pub listener: TcpListener,
    /// Gets the connections on which other nodes read images and volumes from this one.
    pub peers: Option<swarm_transport::PeerSink>,
    /// Gets the connections of users and workers to the Docker API.
    pub reception: swarm_access::Reception,
    /// The address that nodes dial, `ip:port`. The IP address is unspecified if this node does not know it.
    pub advertise_addr: String,
    /// Whether the node has chosen that address itself. The leader may then give it the one of its NAT.
    pub is_addr_detected: bool,
    /// Gets the IP addresses under which other nodes call this manager, unless that is the advertised one.
    pub dialled: mpsc::Sender<IpAddr>,
    /// This node's certificate and the root.
    pub materials: TlsMaterials,
    /// The files with the log's keys and their lock.
    pub files: CertificateFiles,
    /// Renews this node's certificate if its key was stored unencrypted.
    pub renewer: Renewer,
    /// The parameters of a new cluster. Only for the first start of its first manager.
    pub bootstrap: Option<Bootstrap>,
    /// Whether to drop all other managers from the log (`--force-new-cluster`), so that this one continues alone.
    pub force_new_cluster: bool,
    /// The initial state of an empty log, from a backup. Requires `force_new_cluster`.
    pub seed: Option<Seed>,
    /// Addresses of other managers, for joining and reconnecting.
    pub remotes: Vec<String>,
    /// Receives the cluster's changes, except those of tasks.
    pub listener_of_changes: mpsc::Sender<Event>,
    /// The CSI plugins that this manager calls while it leads.
    pub csi_plugins: swarm_csi::Plugins,
}

/// Why a manager did not start.
#[derive(Debug, thiserror::Error)]
pub enum ManagerError {
    /// The log could not be opened.
    #[error("could not start the manager's Raft member: {0}")]
    Raft(#[from] RaftError),
    /// The listener failed.
    #[error("could not listen for nodes: {0}")]
    Listen(#[from] io::Error),
    /// The log belongs to another node.
    #[error(transparent)]
    Member(#[from] MemberFileError),
    /// There is no existing data for the new cluster.
    #[error("no new cluster can be made here: there is no manager's data in {}", .0.display())]
    NoData(PathBuf),
    /// The log's keys cannot be saved.
    #[error("could not prepare the keys of the manager's log: {0}")]
    Keys(#[from] CaError),
    /// The system could not create a thread.
    #[error("could not start a thread of the manager: {0}")]
    Thread(#[source] io::Error),
    /// No manager admitted this one.
    #[error("{}", swarm_ca::rpc_error_text(.0))]
    Join(Box<Status>),
}

impl ManagerError {
    /// Whether the other managers may have admitted this one despite the error and need its vote. It must then ask
    /// again as the same node, with the same directory.
    pub fn may_be_admitted(&self) -> bool {
        matches!(self, Self::Join(refusal) if joining::may_be_admitted(refusal))
    }
}

/// A running manager.
pub struct Manager {
    pub(crate) store: Store,
    pub(crate) raft: RaftNode,
    pub(crate) group: Group,
    pub(crate) identity: Identity,
    pub(crate) local: Channel,
    pub(crate) server: Server,
    pub(crate) tasks: JoinSet<()>,
    pub(crate) duties: TaskThread,
    pub(crate) reformed: watch::Receiver<bool>,
    pub(crate) conflict: watch::Receiver<String>,
    /// None if heartbeats only arrive through gRPC.
    pub(crate) heartbeats: Option<Listener>,
    pub(crate) measurements: Measurements,
    /// Stops after everything that runs on it.
    pub(crate) _raft_runtime: RaftRuntime,
}

impl Manager {
    /// The manager's store.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// A channel to all services of this manager, with this node's identity.
    pub fn channel(&self) -> Channel {
        self.local.clone()
    }

    /// The data for the metrics.
    pub fn view(&self) -> MetricsView {
        MetricsView {
            tables: self.store.view(),
            is_leading: self.is_leading(),
            timing: self.measurements.timing(),
        }
    }

    /// Whether this manager is the leader and serves requests.
    pub fn is_leading(&self) -> bool {
        self.raft.status().serving
    }

    /// Waits until the store has the cluster's initial objects.
    pub fn ready(&self) -> impl Future<Output = ()> + Send + use<> {
        let store = self.store.clone();
        async move {
            let (tables, mut watch) = store.view_and_watch(&[Kind::Cluster]);
            let mut is_created = tables.cluster().is_some();
            while !is_created {
                is_created = watch.next().await.tables.cluster().is_some();
            }
        }
    }

    /// Waits until this manager's node has its number for overlay networks, if it needs one.
    pub fn numbered(&self) -> impl Future<Output = ()> + Send + use<> {
        let (store, node_id) = (self.store.clone(), self.identity.node_id.clone());
        let is_numbered = move |tables: &Tables| {
            tables
                .get::<Node>(&node_id)
                .is_some_and(|it| it.number != 0 || it.data_path().is_none())
        };
        async move {
            let (tables, mut watch) = store.view_and_watch(&[Kind::Node]);
            let mut is_done = is_numbered(&tables);
            while !is_done {
                is_done = is_numbered(&watch.next().await.tables);
            }
        }
    }

    /// The source of backups of this manager's state.
    pub fn backups(&self) -> BackupSource {
        let raft = self.raft.clone();
        let store = self.store.clone();
        BackupSource { raft, store, identity: self.identity.clone() }
    }

    /// Waits until this manager is the only one, after `--force-new-cluster`.
    pub fn reformed(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut reformed = self.reformed.clone();
        async move {
            // The sender lives as long as the duties. If they end early, this never completes.
            if reformed.wait_for(|reformed| *reformed).await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// A warning about another swarm with the same ID; usually empty.
    pub fn conflict(&self) -> watch::Receiver<String> {
        self.conflict.clone()
    }

    /// Waits until the others have removed this manager from the group. It must then be stopped.
    pub fn removed(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut removed = self.group.transport.removed();
        async move {
            // The sender lives as long as the transport. Its end does not mean a removal.
            if removed.wait_for(|removed| *removed).await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Waits until this manager's Raft member has failed, and returns the reason. The manager must then be stopped. It
    /// can start again once the cause is fixed.
    pub fn failed(&self) -> impl Future<Output = String> + Send + use<> {
        let mut status = self.raft.watch();
        async move {
            let failed = status.wait_for(|status| status.failure.is_some()).await;
            match failed.ok().and_then(|status| status.failure.clone()) {
                Some(failure) => failure,
                // It was stopped on request.
                None => std::future::pending().await,
            }
        }
    }

    /// Asks the other managers, if there are any, to remove this one. They must keep their quorum without it.
    ///
    /// # Errors
    /// Their error.
    pub async fn leave(&self) -> Result<(), Status> {
        if self.raft.status().voters.len() < 2 {
            return Ok(());
        }
        self.group.transfer_leadership().await;
        let own = self.raft.status().id;
        let others = self.group.members.list().into_iter().filter(|member| member.raft_id != own);
        let remotes: Vec<String> = others.map(|member| self.group.address_of(&member)).collect();
        joining::leave(&self.group.materials, &remotes, own, self.group.patience()).await
    }

    /// The numbers of reachable and unreachable managers, including this one. None if there is no leader.
    pub fn reachability(&self) -> Option<(usize, usize)> {
        let status = self.raft.status();
        status.leader?;
        let is_reachable =
            |id: &u64| *id == status.id || !status.serving || self.group.transport.is_active(*id);
        let reachable = status.voters.iter().filter(|id| is_reachable(id)).count();
        Some((reachable, status.voters.len() - reachable))
    }

    /// Transfers leadership, ends the duties and the server, and closes the log.
    pub async fn stop(mut self) {
        if self.group.transfer_leadership().await {
            info!(node.id = self.identity.node_id, "leadership handed over");
        }
        self.duties.cancel();
        drop(self.heartbeats.take());
        self.server.stop().await;
        self.duties.ended().await;
        self.tasks.shutdown().await;
        self.group.transport.close();
        let raft = self.raft.clone();
        // Closing waits for the thread, which may be in the middle of a flush.
        let _ = tokio::task::spawn_blocking(move || raft.shutdown()).await;
    }
}
