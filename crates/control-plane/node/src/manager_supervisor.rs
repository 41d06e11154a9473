//! Runs this node's manager for as long as its certificate has the manager role and the other managers keep it.
//!
//! ```text
//!   certificate: worker ──> manager: start (join the group, or resume from the log)
//!                manager ──> worker, or removed by the others: stop, and remove the log
//!   the log cannot be written: stop, keep the log, restart after a delay
//! ```
//!
//! Mirrors the manager half of SwarmKit's `node.Node`.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use swarm_access::Reception;
use swarm_base::Backoff;
use swarm_ca::{CertificateFiles, Role, TlsMaterials};
use swarm_csi::Plugins;
use swarm_manager::{BackupSource, Bootstrap, Manager, ManagerConfig, MetricsView};
use swarm_peer::Peers;
use swarm_proto::v1::watch_message::Event;
use swarm_raft::Seed;
use swarm_transport::Renewer;
use tokio::net::TcpListener;
use tokio::sync::{Notify, mpsc, watch};
use tracing::{info, warn};

use crate::connector::Managers;
use crate::error::NodeError;
use crate::log_removal;
use crate::options::NodeConfig;
use crate::state::{Record, StateDirectory};

/// The first delay after a manager failed to start. It doubles up to [`RETRY_MAX`].
const RETRY_FIRST: Duration = Duration::from_millis(500);
/// It may take long until the other managers can admit this node.
const RETRY_MAX: Duration = Duration::from_secs(5);
/// A manager that ran this long before it failed is restarted without an increased delay.
const STEADY: Duration = Duration::from_secs(30);
/// How long the daemon's start waits for the other managers. A manager without a quorum starts anyway.
const READY_MAX: Duration = Duration::from_secs(5);
/// A single manager only waits for its own disk, where each of several flushes may take seconds.
const REFORM_MAX: Duration = Duration::from_secs(60);
/// A removed manager receives its new certificate within this time. SwarmKit waits 16 s.
const ROLE_CHANGE_MAX: Duration = Duration::from_secs(5);
/// How long leaving the Raft group may take.
const LEAVE_MAX: Duration = Duration::from_secs(5);

/// Starts and stops this node's manager.
pub(crate) struct ManagerSupervisor {
    directory: StateDirectory,
    record: Arc<Record>,
    materials: TlsMaterials,
    files: CertificateFiles,
    renewer: Renewer,
    managers: Arc<Managers>,
    listener_of_changes: mpsc::Sender<Event>,
    reception: Reception,
    csi_plugins: Plugins,
    peers: Peers,
    dialled: mpsc::Sender<IpAddr>,
    address_change: Notify,
    running: tokio::sync::Mutex<Option<Manager>>,
    /// The first manager's Raft ID, used only for the first start. Later starts read it from the log's directory.
    initial_raft_id: AtomicU64,
    /// Whether the next start drops all other managers.
    forced: AtomicBool,
    /// Why the manager is not running although it should be.
    last_error: Mutex<Option<String>>,
    /// The manager's warnings about another swarm with the same ID. None if no manager is running.
    conflict: Mutex<Option<watch::Receiver<String>>>,
}

/// How a manager starts.
pub(crate) enum StartMode {
    /// From its own log, or through the other managers if the log is gone.
    Resume,
    /// By joining the other managers for the first time.
    Join,
    /// By creating a cluster.
    Bootstrap(Box<Bootstrap>),
    /// From the state in a backup.
    Restore(Seed),
}

/// Why a manager stops.
#[derive(Debug, Clone, PartialEq, Eq)]
enum End {
    Demoted,
    Removed,
    Failed(String),
    Moved,
}

impl ManagerSupervisor {
    pub(crate) fn new(
        directory: StateDirectory,
        record: Arc<Record>,
        materials: TlsMaterials,
        files: CertificateFiles,
        renewer: Renewer,
        managers: Arc<Managers>,
        config: &NodeConfig,
    ) -> Self {
        let initial_raft_id = AtomicU64::new(record.get().raft_id);
        let forced = AtomicBool::new(record.get().force_new_cluster);
        Self {
            directory,
            record,
            materials,
            files,
            renewer,
            managers,
            listener_of_changes: config.listener_of_changes.clone(),
            reception: config.reception.clone(),
            csi_plugins: Plugins::default(),
            peers: Peers::default(),
            dialled: mpsc::channel(1).0,
            address_change: Notify::new(),
            running: tokio::sync::Mutex::default(),
            initial_raft_id,
            forced,
            last_error: Mutex::default(),
            conflict: Mutex::default(),
        }
    }

    /// Lets the manager call these plugins for cluster volumes.
    pub(crate) fn with_csi_plugins(self, csi_plugins: Plugins) -> Self {
        Self { csi_plugins, ..self }
    }

    /// Lets other nodes reach these streams through the manager's port.
    pub(crate) fn with_peers(self, peers: Peers) -> Self {
        Self { peers, ..self }
    }

    /// Passes on the addresses under which other nodes call the manager.
    pub(crate) fn reporting_calls(self, dialled: mpsc::Sender<IpAddr>) -> Self {
        Self { dialled, ..self }
    }

    /// Reports that the node's address in the record has changed.
    pub(crate) fn address_changed(&self) {
        self.address_change.notify_one();
    }

    /// Why this node's manager is down, if it failed.
    pub(crate) fn last_error(&self) -> Option<String> {
        self.last_error.lock().clone()
    }

    pub(crate) fn set_last_error(&self, last_error: Option<String>) {
        *self.last_error.lock() = last_error;
    }

    /// A warning about another swarm with the same ID; usually empty.
    pub(crate) fn conflict(&self) -> String {
        let conflict = self.conflict.lock();
        conflict.as_ref().map_or_default(|warning| warning.borrow().clone())
    }

    fn set_conflict(&self, warning: Option<watch::Receiver<String>>) {
        *self.conflict.lock() = warning;
    }

    /// The numbers of reachable and unreachable managers. None if this node is not a manager or there is no leader.
    pub(crate) async fn reachability(&self) -> Option<(usize, usize)> {
        self.running.lock().await.as_ref().and_then(Manager::reachability)
    }

    /// The source of backups. None if this node is not a manager.
    pub(crate) async fn backups(&self) -> Option<BackupSource> {
        self.running.lock().await.as_ref().map(Manager::backups)
    }

    /// Waits until this manager is the only one, after `--force-new-cluster`.
    pub(crate) async fn wait_until_sole_manager(&self) -> Result<(), NodeError> {
        let reformed = self.running.lock().await.as_ref().map(Manager::reformed);
        let Some(reformed) = reformed else { return Err(NodeError::not_a_manager()) };
        tokio::time::timeout(REFORM_MAX, reformed)
            .await
            .map_err(|_| NodeError::unavailable("the new cluster was not ready in time"))
    }

    /// Waits until the cluster that this manager creates is on disk.
    pub(crate) async fn wait_until_created(&self) -> Result<(), NodeError> {
        let ready = self.running.lock().await.as_ref().map(Manager::ready);
        let Some(ready) = ready else { return Err(NodeError::not_a_manager()) };
        let ready = tokio::time::timeout(REFORM_MAX, ready).await;
        ready.map_err(|_| NodeError::unavailable("the cluster was not created in time"))
    }

    /// The data for the manager's metrics. None if this node is not a manager.
    pub(crate) async fn view(&self) -> Option<MetricsView> {
        self.running.lock().await.as_ref().map(Manager::view)
    }

    /// Starts the manager.
    #[swarm_base::boxed]
    pub(crate) async fn start(&self, mode: StartMode) -> Result<(), NodeError> {
        let (bootstrap, seed) = match mode {
            StartMode::Resume | StartMode::Join => (None, None),
            StartMode::Bootstrap(bootstrap) => (Some(*bootstrap), None),
            StartMode::Restore(seed) => (None, Some(seed)),
        };
        let mut running = self.running.lock().await;
        let saved = self.record.get();
        let listen = &saved.listen_addr;
        let bound = listen.parse().map_err(io::Error::other).and_then(swarm_base::listen_tcp);
        let listener = bound.and_then(TcpListener::from_std).map_err(|error| {
            // Clients look for Go's text, "address already in use".
            let cause = error.to_string().to_lowercase();
            NodeError::system(format!("could not listen on {listen}: {cause}"))
        })?;
        let own = self.materials.identity().node_id;
        let remotes = self.managers.list().into_iter().filter(|(node_id, _)| *node_id != own);
        let manager = Manager::start(ManagerConfig {
            raft_dir: self.directory.raft(),
            raft_id: self.initial_raft_id.load(Ordering::Relaxed),
            listener,
            peers: Some(self.peers.sink()),
            reception: self.reception.clone(),
            advertise_addr: saved.advertise_addr.clone(),
            is_addr_detected: saved.is_address_detected,
            dialled: self.dialled.clone(),
            materials: self.materials.clone(),
            files: self.files.clone(),
            renewer: self.renewer.clone(),
            bootstrap,
            seed,
            force_new_cluster: self.forced.swap(false, Ordering::Relaxed),
            remotes: remotes.map(|(_, address)| address).collect(),
            listener_of_changes: self.listener_of_changes.clone(),
            csi_plugins: self.csi_plugins.clone(),
        });
        let manager = manager.await.map_err(|error| match error {
            error if error.may_be_admitted() => NodeError::maybe_admitted(error.to_string()),
            swarm_manager::ManagerError::Join(_) => NodeError::unavailable(error.to_string()),
            other => NodeError::system(causes(&other)),
        })?;
        self.initial_raft_id.store(0, Ordering::Relaxed);
        self.managers.set_local(Some(manager.channel()));
        self.set_conflict(Some(manager.conflict()));
        *running = Some(manager);
        Ok(())
    }

    /// Waits until this node's manager has the cluster's state.
    pub(crate) async fn wait_until_ready(&self) {
        let Some(ready) = self.running.lock().await.as_ref().map(Manager::ready) else { return };
        if tokio::time::timeout(READY_MAX, ready).await.is_err() {
            warn!("this manager has no contact with the other managers yet");
        }
    }

    /// See [`Manager::numbered`].
    pub(crate) async fn wait_until_numbered(&self) {
        let Some(numbered) = self.running.lock().await.as_ref().map(Manager::numbered) else {
            return;
        };
        numbered.await;
    }

    /// Stops the manager. If `leaves_group` is set, it first leaves the Raft group.
    pub(crate) async fn stop(&self, leaves_group: bool) {
        self.managers.set_local(None);
        self.set_conflict(None);
        let Some(manager) = self.running.lock().await.take() else { return };
        if leaves_group {
            match tokio::time::timeout(LEAVE_MAX, manager.leave()).await {
                Ok(Ok(())) => {}
                Ok(Err(status)) => warn!(%status, "the other managers refused to remove this one"),
                Err(_) => warn!("the other managers do not answer"),
            }
        }
        manager.stop().await;
    }

    /// Starts and stops the manager as the certificate's role changes. Never returns.
    pub(crate) async fn run(&self) {
        let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
        loop {
            let held = self.running.lock().await.as_ref().map(|m| (m.removed(), m.failed()));
            let Some((removed, failed)) = held else {
                self.materials.wait_for(|identity| identity.role == Role::Manager).await;
                self.start_with_retries().await;
                continue;
            };
            let began = Instant::now();
            let reason = tokio::select! {
                _ = self.materials.wait_for(|identity| identity.role == Role::Worker) => End::Demoted,
                () = removed => End::Removed,
                failure = failed => End::Failed(failure),
                () = self.address_change.notified() => End::Moved,
            };
            if reason == End::Moved {
                // The next iteration starts the manager with the new address and its existing log.
                self.stop(false).await;
                continue;
            }
            if let End::Failed(failure) = reason {
                if began.elapsed() > STEADY {
                    backoff.reset();
                }
                self.stop_after_failure(&failure).await;
                tokio::time::sleep(backoff.next_delay()).await;
                continue;
            }
            info!(?reason, "this node stops being a manager");
            self.stop(false).await;
            if let Err(error) = self.remove_log() {
                warn!(%error, "failed to remove the manager's data");
            }
            if reason == End::Removed {
                self.managers.accept_any();
                let demoted = self.materials.wait_for(|identity| identity.role == Role::Worker);
                // If it times out, the node may have been promoted again in the meantime and asks to be admitted.
                let _ = tokio::time::timeout(ROLE_CHANGE_MAX, demoted).await;
            }
        }
    }

    /// Stops a manager whose log failed, and keeps its data.
    async fn stop_after_failure(&self, failure: &str) {
        let last_error = format!("{} cannot be used ({failure})", self.directory.raft().display());
        warn!(last_error, "this node's manager has stopped and will be started again");
        self.set_last_error(Some(last_error));
        self.stop(false).await;
    }

    /// Retries until the manager runs or the certificate's role changes.
    async fn start_with_retries(&self) {
        let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
        while self.materials.identity().role == Role::Manager {
            match self.start(StartMode::Resume).await {
                Ok(()) => {
                    info!("this node is now a manager");
                    return self.set_last_error(None);
                }
                Err(error) => {
                    warn!(%error, "failed to start this node's manager");
                    // A newly promoted node that waits to be admitted has no error to report.
                    if self.last_error().is_some() {
                        self.set_last_error(Some(error.to_string()));
                    }
                }
            }
            let demoted = self.materials.wait_for(|identity| identity.role == Role::Worker);
            // Whichever comes first, the loop checks both again.
            let _ = tokio::time::timeout(backoff.next_delay(), demoted).await;
        }
        self.set_last_error(None);
    }

    /// A removed member never returns with the same Raft ID. If this node becomes a manager again, it joins as a new
    /// member.
    pub(crate) fn remove_log(&self) -> io::Result<()> {
        log_removal::remove(&self.directory.raft(), &self.files)
    }

    /// Finishes a log removal that the daemon's end interrupted.
    pub(crate) fn finish_log_removal(&self) -> io::Result<()> {
        log_removal::finish(&self.directory.raft(), &self.files)
    }
}

/// The error's text, followed by the texts of its causes.
fn causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |error| error.source()) {
        let cause = cause.to_string();
        // Some errors already include their cause.
        if !text.ends_with(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}
