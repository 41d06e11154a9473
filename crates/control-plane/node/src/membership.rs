//! A running membership: the agent, the manager if this node is one, and certificate renewal.
//!
//! The role follows the certificate. If the cluster changes this node's role, the node renews its certificate and then
//! starts or stops the manager. The agent and its containers keep running.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use swarm_agent::{Agent, AgentConfig};
use swarm_ca::{CertificateFiles, Role, RootCa, TlsMaterials, UnlockKey};
use swarm_csi::NodeVolumes;
use swarm_proto::Channel;
use swarm_proto::v1::issuance_status::State;
use swarm_proto::v1::{NodeTlsInfo, SessionMessage};
use swarm_transport::Renewer;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tracing::{info, warn};

use crate::backups::run_backups;
use crate::connector::{Managers, managers_in};
use crate::error::{ErrorClass, NodeError};
use crate::manager_supervisor::{ManagerSupervisor, StartMode};
use crate::options::NodeConfig;
use crate::role::WantedRole;
use crate::state::{Record, SavedMembership, StateDirectory};
use crate::{address_watch, join_addresses, seen_address};

/// Session messages that wait to be processed. The session blocks when the queue is full.
const MESSAGES_WAITING_MAX: usize = 16;

/// The parts of a running membership.
pub(crate) struct Membership {
    materials: TlsMaterials,
    files: CertificateFiles,
    managers: Arc<Managers>,
    agent: Arc<Agent>,
    supervisor: Arc<ManagerSupervisor>,
    tasks: JoinSet<()>,
    record: Arc<Record>,
    registered: watch::Receiver<bool>,
    /// Why the agent has no session; empty while it has one.
    last_error: watch::Receiver<String>,
}

impl Membership {
    /// Starts the components for the role in this node's certificate.
    #[swarm_base::boxed]
    pub(crate) async fn start(
        directory: &StateDirectory,
        saved: SavedMembership,
        files: CertificateFiles,
        mode: StartMode,
        config: &NodeConfig,
    ) -> Result<Self, NodeError> {
        let executor = config.executor.clone();
        let materials = files.load().map_err(|error| {
            NodeError::system(format!("this node's certificate cannot be used: {error}"))
        })?;
        let managers = Managers::new(materials.clone(), &saved.managers);
        let renewer = Renewer::new(materials.clone(), files.clone());
        let record = Arc::new(Record::new(directory.clone(), saved));
        let volumes = executor.cluster_volumes().cloned();
        let supervisor = ManagerSupervisor::new(
            directory.clone(),
            record.clone(),
            materials.clone(),
            files.clone(),
            renewer.clone(),
            managers.clone(),
            config,
        );
        let csi_plugins = volumes.as_ref().map_or_default(NodeVolumes::plugins);
        let peers = executor.peers().cloned().unwrap_or_default();
        let saved = record.clone();
        peers.join(materials.clone(), move || saved.get().listen_addr.parse().ok());
        let (report_call, calls) = mpsc::channel(MESSAGES_WAITING_MAX);
        let supervisor = supervisor.with_csi_plugins(csi_plugins).with_peers(peers);
        let supervisor = Arc::new(supervisor.reporting_calls(report_call));
        if materials.identity().role == Role::Manager {
            let finished = supervisor.finish_log_removal();
            finished.map_err(|error| NodeError::system(error.to_string()))?;
            start_manager(&supervisor, &record, mode).await?;
        } else if let Err(error) = supervisor.remove_log() {
            // The daemon may have stopped between a demotion and the log's removal.
            warn!(%error, "failed to remove a former manager's data");
        }
        let (report_tls, tls_info) = watch::channel(materials.info());
        let (message_sender, messages) = mpsc::channel(MESSAGES_WAITING_MAX);
        let (report_backup_error, backup_error) = watch::channel(String::new());
        let agent = Agent::open(AgentConfig {
            backup_error,
            node_id: materials.identity().node_id.into(),
            directory: directory.worker(),
            executor: executor.clone(),
            connector: managers.clone(),
            tls_info,
            data_path_addr: record.data_path_addr(),
            messages: message_sender,
        });
        let agent = agent.await.map_err(|error| {
            NodeError::system(format!("this node's tasks cannot be read: {error}"))
        })?;
        let agent = Arc::new(agent);
        if let Some(overlays) = executor.mixed_overlays() {
            let saved = record.clone();
            overlays.join(move || saved.get().addresses()).await;
        }
        let last_error = agent.last_error();
        let (register, registered) = watch::channel(false);
        let mut tasks = JoinSet::new();
        let running = agent.clone();
        tasks.spawn(async move { running.run().await });
        if let Some(volumes) = volumes {
            tasks.spawn(volumes.monitor_plugins());
        }
        tasks.spawn(report_tls_info(materials.clone(), report_tls));
        let handler = MessageHandler {
            managers: managers.clone(),
            materials: materials.clone(),
            renewer: renewer.clone(),
            files: files.clone(),
            record: record.clone(),
            role: WantedRole::default(),
            is_rotating: false,
        };
        tasks.spawn(handler.run(messages, register));
        tasks.spawn(address_watch::watch(record.clone(), supervisor.clone()));
        tasks.spawn(seen_address::follow_calls(record.clone(), calls));
        tasks.spawn(join_addresses::follow(record.clone(), managers.clone(), last_error.clone()));
        let runner = supervisor.clone();
        tasks.spawn(async move { runner.run().await });
        if let Some(directory) = config.backups.clone() {
            tasks.spawn(run_backups(supervisor.clone(), directory, report_backup_error));
        }
        let connector = managers.clone();
        tasks.spawn(async move {
            renewer.run(move |materials| connector.connect_as(materials)).await;
        });
        Ok(Self {
            materials,
            files,
            managers,
            agent,
            supervisor,
            tasks,
            record,
            registered,
            last_error,
        })
    }

    pub(crate) fn node_id(&self) -> String {
        self.materials.identity().node_id
    }

    pub(crate) fn cluster_id(&self) -> String {
        self.materials.identity().organization
    }

    pub(crate) fn saved(&self) -> SavedMembership {
        self.record.get()
    }

    pub(crate) fn known_managers(&self) -> Vec<(String, String)> {
        self.managers.list()
    }

    pub(crate) fn managers(&self) -> Arc<Managers> {
        self.managers.clone()
    }

    pub(crate) fn is_manager(&self) -> bool {
        self.control().is_some()
    }

    pub(crate) fn control(&self) -> Option<Channel> {
        self.managers.local()
    }

    /// The certificate's files, with the key that unlocks them.
    pub(crate) fn files(&self) -> CertificateFiles {
        self.files.clone()
    }

    pub(crate) fn materials(&self) -> TlsMaterials {
        self.materials.clone()
    }

    /// Makes the manager at this address the only known one. Its first session lists the others.
    pub(crate) fn reattach(&self, address: &str) -> io::Result<()> {
        let managers = vec![(String::new(), address.to_owned())];
        self.managers.replace(&managers);
        self.record.change(|saved| {
            saved.managers = managers;
            saved.join_addrs = vec![address.to_owned()];
        })
    }

    pub(crate) fn agent(&self) -> Arc<Agent> {
        self.agent.clone()
    }

    /// The supervisor of this node's manager.
    pub(crate) fn supervisor(&self) -> Arc<ManagerSupervisor> {
        self.supervisor.clone()
    }

    /// The key that locks this node's disk.
    pub(crate) fn unlock_key(&self) -> Option<UnlockKey> {
        self.files.lock().key
    }

    /// Becomes true when the agent has its first session.
    pub(crate) fn registered(&self) -> watch::Receiver<bool> {
        self.registered.clone()
    }

    /// Why this node is not working for its swarm, for users; usually empty.
    pub(crate) fn last_error(&self) -> String {
        match self.supervisor.last_error() {
            Some(last_error) => last_error,
            // A manager's own agent only waits for a leader, as the manager itself does.
            None if self.is_manager() => String::new(),
            None => self.last_error.borrow().clone(),
        }
    }

    /// A warning for users of a working node; usually empty.
    pub(crate) fn warning(&self) -> String {
        self.supervisor.conflict()
    }

    /// Waits until this node's manager serves requests.
    pub(crate) async fn wait_until_ready(&self) {
        self.supervisor.wait_until_ready().await;
    }

    /// Stops everything. Containers keep running.
    pub(crate) async fn stop(self) {
        self.end(false).await;
    }

    /// As [`Membership::stop`], but leaves the Raft group first, and removes the tasks.
    pub(crate) async fn leave(self) {
        let agent = self.agent();
        self.end(true).await;
        agent.leave().await;
    }

    async fn end(mut self, leaves: bool) {
        self.tasks.shutdown().await;
        self.supervisor.stop(leaves).await;
    }
}

/// Starts the manager of a node that has a manager's certificate.
async fn start_manager(
    supervisor: &ManagerSupervisor,
    record: &Record,
    mode: StartMode,
) -> Result<(), NodeError> {
    let resumes = matches!(mode, StartMode::Resume);
    match supervisor.start(mode).await {
        Ok(()) => {}
        // The other managers may have demoted this node while it was away. It needs its agent for its tasks and for its
        // new certificate. The supervisor keeps retrying while the certificate has the manager role.
        Err(error) if resumes && error.class() == ErrorClass::Unavailable => {
            warn!(%error, "the other managers did not admit this one");
            supervisor.set_last_error(Some(error.to_string()));
            return Ok(());
        }
        Err(error) => return Err(error),
    }
    let saved = record.get();
    if saved.force_new_cluster {
        supervisor.wait_until_sole_manager().await?;
    } else if saved.raft_id != 0 {
        supervisor.wait_until_created().await?;
    }
    // From now on the first manager's Raft ID is stored beside the log and removed with it.
    let kept = record.change(|saved| {
        saved.raft_id = 0;
        saved.force_new_cluster = false;
    });
    kept.map_err(|error| NodeError::system(error.to_string()))
}

/// Reports a changed root or issuer. A merely renewed certificate is not reported.
async fn report_tls_info(materials: TlsMaterials, tls_info: watch::Sender<NodeTlsInfo>) {
    let mut changes = materials.changes();
    loop {
        let next = materials.info();
        tls_info.send_if_modified(|info| {
            let is_changed = *info != next;
            *info = next;
            is_changed
        });
        changes.changed().await;
    }
}

/// Waits until this time, or forever if there is none.
async fn sleep_until(time: Option<Instant>) {
    match time {
        Some(time) => tokio::time::sleep_until(time.into()).await,
        None => std::future::pending().await,
    }
}

/// Processes the managers' session messages.
struct MessageHandler {
    managers: Arc<Managers>,
    materials: TlsMaterials,
    renewer: Renewer,
    files: CertificateFiles,
    record: Arc<Record>,
    role: WantedRole,
    /// Whether the managers want this node to renew its certificate.
    is_rotating: bool,
}

impl MessageHandler {
    async fn run(
        mut self,
        mut messages: mpsc::Receiver<SessionMessage>,
        register: watch::Sender<bool>,
    ) {
        let mut certificate = self.materials.changes();
        loop {
            tokio::select! {
                message = messages.recv() => {
                    let Some(message) = message else { return };
                    register.send_replace(true);
                    self.handle_role(&message);
                    self.handle_rotation(&message);
                    self.handle_root(&message);
                    self.handle_managers(&message);
                    self.handle_address(&message);
                }
                () = certificate.changed() => {}
                () = sleep_until(self.role.next_check()) => {}
            }
            self.renew_for_role();
        }
    }

    fn handle_role(&mut self, message: &SessionMessage) {
        let role = message.node.as_ref().and_then(|node| Role::from_proto(node.role));
        if let Some(role) = role {
            self.role.assign(role);
        }
    }

    /// Renews the certificate at once if the cluster has given this node another role.
    fn renew_for_role(&mut self) {
        let own = self.materials.identity().role;
        if let Some(role) = self.role.renewal(own, Instant::now()) {
            info!(from = %own, to = %role, "this node's role is changing");
            self.renewer.renew_now();
        }
    }

    /// Renews the certificate at once if the managers ask for it, as during a root rotation.
    fn handle_rotation(&mut self, message: &SessionMessage) {
        let certificate = message.node.as_ref().and_then(|node| node.certificate.as_ref());
        let status = certificate.and_then(|certificate| certificate.status.as_ref());
        let is_rotating = status.is_some_and(|status| status.state() == State::Rotate);
        if is_rotating && !self.is_rotating {
            info!("the managers asked this node to renew its certificate");
            self.renewer.renew_now();
        }
        self.is_rotating = is_rotating;
    }

    /// Adopts the cluster's root, unless it would not trust this node's own certificate.
    fn handle_root(&mut self, message: &SessionMessage) {
        if message.root_ca.is_empty() || message.root_ca == self.materials.root().certificates_pem()
        {
            return;
        }
        let root = RootCa::from_pem(&message.root_ca);
        let adopted = root.and_then(|root| self.materials.adopt_root(root, &self.files));
        match adopted {
            Ok(()) => info!("adopted the cluster's new root CA"),
            Err(error) => warn!(%error, "failed to adopt the cluster's new root CA"),
        }
    }

    /// A manager's own session shows only the address that it advertises.
    fn handle_address(&self, message: &SessionMessage) {
        if let Some(node) = message.node.as_ref().filter(|_| self.managers.local().is_none()) {
            seen_address::note_session(&self.record, node.address());
        }
    }

    /// Saves the list of managers for the next start.
    fn handle_managers(&mut self, message: &SessionMessage) {
        let listed = managers_in(message);
        if listed.is_empty() || listed == self.record.get().managers {
            return;
        }
        self.managers.replace(&listed);
        let kept = self.record.change(|saved| {
            saved.join_addrs.retain(|joined| listed.iter().all(|(_, address)| address != joined));
            saved.managers = listed;
        });
        if let Err(error) = kept {
            warn!(%error, "failed to save the list of managers");
        }
    }
}
