//! A handle to the node: its membership while the daemon runs, and its status for `docker info`.
//!
//! The modules `init`, `join`, `leave`, `unlock` and `recovery` implement the user's commands.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use swarm_agent::Agent;
use swarm_base::Backoff;
use swarm_ca::{CaError, CertificateFiles};
use swarm_manager::MetricsView;
use swarm_proto::Channel;
use swarm_transport::ByteStream;
use tracing::{info, warn};

use crate::address_watch;
use crate::addresses::{MANAGER_PORT, split};
use crate::error::NodeError;
use crate::manager_supervisor::StartMode;
use crate::membership::Membership;
use crate::options::{LocalState, NodeConfig, NodeStatus};
use crate::state::{SavedMembership, StateDirectory};

/// The first delay after a membership failed to start with its daemon. It doubles up to [`RESTART_MAX`].
const RESTART_FIRST: Duration = Duration::from_secs(2);
/// Most causes need someone to fix them.
const RESTART_MAX: Duration = Duration::from_secs(30);

/// A node. Clones share it.
#[derive(Clone)]
pub struct Node {
    pub(crate) shared: Arc<SharedNode>,
}

pub(crate) struct SharedNode {
    pub(crate) config: NodeConfig,
    pub(crate) directory: StateDirectory,
    /// Held during a membership change, so that two commands don't change it at once.
    pub(crate) changing: tokio::sync::Mutex<()>,
    current: Mutex<Current>,
}

/// The node's current state.
#[derive(Default)]
pub(crate) struct Current {
    pub(crate) membership: Option<Membership>,
    pub(crate) pending: bool,
    pub(crate) error: String,
    /// The membership to start once the unlock key is given.
    pub(crate) locked: Option<SavedMembership>,
}

impl Node {
    /// Opens the node and starts its membership, if it has one. If the membership fails to start, the daemon stays
    /// usable and the status contains the reason.
    pub async fn open(config: NodeConfig) -> Self {
        let directory = StateDirectory::new(&config.directory);
        let shared = SharedNode {
            config,
            directory,
            changing: tokio::sync::Mutex::default(),
            current: Mutex::default(),
        };
        let node = Self { shared: Arc::new(shared) };
        match node.shared.directory.load() {
            Ok(None) => {}
            Ok(Some(saved)) if saved.raft_id != 0 => {
                warn!("the daemon ended while it created a cluster; removing the incomplete state");
                node.clear();
            }
            Ok(Some(mut saved)) => {
                address_watch::update_at_start(&mut saved, &node.shared.config);
                let files = node.files();
                if matches!(files.load(), Err(CaError::Locked)) {
                    info!("this manager is locked; it starts after \"docker swarm unlock\"");
                    node.current().locked = Some(saved);
                } else if let Err(error) =
                    node.start(saved.clone(), files.clone(), StartMode::Resume).await
                {
                    node.retry_in_background(saved, files, &error);
                }
            }
            Err(error) => {
                warn!(%error, "failed to read this node's membership");
                node.current().error = error.to_string();
            }
        }
        node
    }

    /// Keeps trying to start a membership in the background. Until it succeeds, the status contains the reason.
    pub(crate) fn retry_in_background(
        &self,
        saved: SavedMembership,
        files: CertificateFiles,
        error: &NodeError,
    ) {
        warn!(%error, "failed to start this node's membership");
        self.current().error = error.to_string();
        tokio::spawn(self.clone().retry_start(saved, files));
    }

    /// Retries until a user gives up the membership: the disk may have free space again, for example.
    async fn retry_start(self, mut saved: SavedMembership, files: CertificateFiles) {
        let mut backoff = Backoff::new(RESTART_FIRST, RESTART_MAX);
        loop {
            let _ = tokio::time::timeout(
                backoff.next_delay(),
                address_watch::interface_returns(&saved),
            )
            .await;
            let _changing = self.shared.changing.lock().await;
            if self.current().error.is_empty() {
                return;
            }
            address_watch::update_at_start(&mut saved, &self.shared.config);
            match self.start(saved.clone(), files.clone(), StartMode::Resume).await {
                Ok(()) => return info!("this node's membership has started"),
                Err(error) => {
                    warn!(%error, "failed to start this node's membership");
                    self.current().error = error.to_string();
                }
            }
        }
    }

    /// Waits for the agent's first session. Returns at once if the node has no running membership.
    pub async fn registered(&self) {
        let registered = self.current().membership.as_ref().map(Membership::registered);
        if let Some(mut registered) = registered {
            // The sender is dropped only with the membership, and then there is nothing to wait for.
            let _ = registered.wait_for(|registered| *registered).await;
        }
    }

    /// The membership's current status.
    pub fn status(&self) -> NodeStatus {
        let current = self.current();
        match &current.membership {
            Some(membership) => NodeStatus {
                state: LocalState::Active,
                node_id: membership.node_id().into(),
                node_addr: host_of(&membership.saved().advertise_addr),
                is_manager: membership.is_manager(),
                error: membership.last_error(),
                warning: membership.warning(),
                managers: membership.known_managers(),
            },
            None if current.locked.is_some() => NodeStatus {
                state: LocalState::Locked,
                error: NodeError::locked().to_string(),
                ..NodeStatus::default()
            },
            None => NodeStatus {
                state: match (current.pending, current.error.is_empty()) {
                    (true, _) => LocalState::Pending,
                    (false, true) => LocalState::Inactive,
                    (false, false) => LocalState::Error,
                },
                error: current.error.clone(),
                ..NodeStatus::default()
            },
        }
    }

    /// A channel to the manager's services, as this node.
    ///
    /// # Errors
    /// Docker's errors if this node is not a manager.
    pub fn control(&self) -> Result<Channel, NodeError> {
        let current = self.current();
        match &current.membership {
            Some(membership) => {
                membership.control().ok_or_else(|| match membership.supervisor().last_error() {
                    Some(last_error) => NodeError::manager_down(&last_error),
                    None => NodeError::worker(),
                })
            }
            None if current.locked.is_some() => Err(NodeError::locked()),
            None if current.error.is_empty() => Err(NodeError::not_a_manager()),
            None => Err(NodeError::not_started(&current.error)),
        }
    }

    /// Connects to the Docker API of a manager, for a task that has the read-only socket.
    ///
    /// # Errors
    /// If this node is in no swarm, or no manager answers.
    pub async fn connect_to_api(&self) -> Result<Box<dyn ByteStream>, NodeError> {
        let managers = self.current().membership.as_ref().map(Membership::managers);
        managers.ok_or_else(NodeError::not_a_manager)?.connect_to_api().await
    }

    /// The ID of this node's cluster and the data for the manager's metrics. Empty and None if there are none.
    pub async fn figures(&self) -> (String, Option<MetricsView>) {
        let found = {
            let current = self.current();
            current
                .membership
                .as_ref()
                .map(|membership| (membership.cluster_id(), membership.supervisor()))
        };
        match found {
            Some((cluster_id, supervisor)) => (cluster_id, supervisor.view().await),
            None => (String::new(), None),
        }
    }

    /// Takes the node's tasks out of service, since the machine shuts down. The caller stops their containers, and then
    /// calls [`Node::announce_end`].
    pub async fn begin_shutdown(&self) {
        if let Some(agent) = self.agent() {
            agent.begin_shutdown().await;
        }
    }

    /// Like [`Node::begin_shutdown`], but the node keeps its tasks, which another daemon is going to start again.
    pub async fn begin_takeover(&self) {
        if let Some(agent) = self.agent() {
            agent.begin_takeover().await;
        }
    }

    /// Tells the managers that the daemon ends, or after [`Node::begin_shutdown`] that the tasks have stopped.
    pub async fn announce_end(&self) {
        if let Some(agent) = self.agent() {
            agent.announce_end().await;
        }
    }

    fn agent(&self) -> Option<Arc<Agent>> {
        self.current().membership.as_ref().map(Membership::agent)
    }

    /// Stops the membership when the daemon ends. Containers keep running.
    pub async fn shutdown(&self) {
        let _changing = self.shared.changing.lock().await;
        // A membership that failed to start is not retried either.
        self.current().error.clear();
        let membership = self.current().membership.take();
        if let Some(membership) = membership {
            membership.stop().await;
        }
    }

    pub(crate) async fn start(
        &self,
        saved: SavedMembership,
        files: CertificateFiles,
        mode: StartMode,
    ) -> Result<(), NodeError> {
        let directory = &self.shared.directory;
        directory.save(&saved).map_err(|error| NodeError::system(error.to_string()))?;
        let membership =
            Membership::start(directory, saved, files, mode, &self.shared.config).await?;
        membership.wait_until_ready().await;
        let mut current = self.current();
        current.error.clear();
        current.locked = None;
        current.membership = Some(membership);
        Ok(())
    }

    pub(crate) fn refuse_member(&self) -> Result<(), NodeError> {
        let current = self.current();
        let is_member = current.membership.is_some() || current.locked.is_some();
        if is_member || current.pending || !current.error.is_empty() {
            Err(NodeError::already_in_swarm())
        } else {
            Ok(())
        }
    }

    pub(crate) fn clear(&self) {
        {
            let mut current = self.current();
            current.error.clear();
            current.locked = None;
        }
        if let Err(error) = self.shared.directory.clear() {
            warn!(%error, "failed to remove the membership");
        }
    }

    /// Finishes a removal of the membership that the daemon's end interrupted. The old log and locked keys would break
    /// the next membership.
    pub(crate) fn clear_leftovers(&self) {
        if matches!(self.shared.directory.load(), Ok(None)) {
            self.clear();
        }
    }

    /// The certificate's files, without the key that unlocks them.
    pub(crate) fn files(&self) -> CertificateFiles {
        CertificateFiles::in_state(self.shared.directory.root())
    }

    pub(crate) fn current(&self) -> MutexGuard<'_, Current> {
        self.shared.current.lock()
    }
}

fn host_of(address: &str) -> String {
    split(address, MANAGER_PORT).map_or_default(|(host, _)| host.to_owned())
}
