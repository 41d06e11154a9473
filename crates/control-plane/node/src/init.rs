//! `docker swarm init`: creates a cluster with this node as its first manager.
//!
//! Mirrors moby's `Cluster.Init`. The module `recovery` creates clusters from existing state.

use std::time::Duration;

use swarm_ca::{CaError, DEFAULT_NODE_CERTIFICATE_EXPIRY, Identity, Lock, Role, RootCa, UnlockKey};
use swarm_manager::Bootstrap;
use swarm_network::routes::routed_subnets;
use swarm_proto::id::new_id;
use swarm_proto::timestamp::to_duration;
use swarm_proto::v1::ClusterSpec;
use tracing::info;

use crate::address_watch;
use crate::error::NodeError;
use crate::manager_supervisor::StartMode;
use crate::membership::Membership;
use crate::node::Node;
use crate::options::InitOptions;
use crate::state::SavedMembership;

/// How long the first manager waits for its own agent's first session.
const FIRST_SESSION_MAX: Duration = Duration::from_secs(2);

impl Node {
    /// Creates a cluster with this node as its manager and returns the node's ID.
    ///
    /// # Errors
    /// Docker's errors. Nothing is kept in that case.
    pub async fn init(&self, options: InitOptions) -> Result<String, NodeError> {
        let _changing = self.shared.changing.lock().await;
        if options.force_new_cluster {
            return self.force_new_cluster(&options).await;
        }
        self.refuse_member()?;
        let addresses = self.shared.config.resolve(&options.addresses(), true).await?;
        let mut saved = address_watch::membership_at(&addresses);
        saved.raft_id = raft_id();
        let system = |error: swarm_ca::CaError| NodeError::system(error.to_string());
        let identity = Identity { node_id: new_id(), role: Role::Manager, organization: new_id() };
        let expiry = certificate_expiry(&options.spec);
        let bootstrap = Bootstrap {
            cluster_id: identity.organization.clone(),
            root_ca: RootCa::create().map_err(system)?,
            unlock_key: is_locked(&options.spec).then(UnlockKey::generate),
            spec: options.spec,
            availability: options.availability,
            default_address_pool: options.default_address_pool,
            subnet_size: options.subnet_size,
            data_path_port: options.data_path_port,
            routes: routed_subnets(&(self.shared.config.managed_subnets)()).unwrap_or_default(),
        };
        bootstrap.check().map_err(|error| NodeError::invalid(error.to_string()))?;
        let lock = Lock { key: bootstrap.unlock_key.clone(), version: 0 };
        let root_ca = bootstrap.root_ca.clone();
        let issued = root_ca.issue_for(&identity, expiry).map_err(system)?;
        let mode = StartMode::Bootstrap(Box::new(bootstrap));
        self.establish(saved, lock, &root_ca, issued, mode).await?;
        info!(node.id = identity.node_id, "created a cluster");
        Ok(identity.node_id)
    }

    /// Makes this node the first manager of a cluster, with these addresses, lock, root, certificate and key. On
    /// failure nothing is kept. The caller holds `changing`.
    pub(crate) async fn establish(
        &self,
        saved: SavedMembership,
        lock: Lock,
        root_ca: &RootCa,
        (key, chain): (Vec<u8>, Vec<u8>),
        mode: StartMode,
    ) -> Result<(), NodeError> {
        let system = |error: CaError| NodeError::system(error.to_string());
        self.clear_leftovers();
        let files = self.files();
        files.begin_with(lock);
        files.save_root(root_ca).map_err(system)?;
        files.save_node(&chain, &key).map_err(system)?;
        if let Err(error) = self.start(saved, files, mode).await {
            self.clear();
            return Err(error);
        }
        self.await_first_session().await;
        Ok(())
    }

    /// The first manager's own session begins within milliseconds. Waiting for it lets `docker node ls` show the node
    /// as ready. The node then gets its number, which would put a client's first update of the node out of sequence.
    pub(crate) async fn await_first_session(&self) {
        let supervisor = self.current().membership.as_ref().map(Membership::supervisor);
        let Some(supervisor) = supervisor else { return };
        let settled = async {
            self.registered().await;
            supervisor.wait_until_numbered().await;
        };
        // A node that takes longer is still a manager.
        let _ = tokio::time::timeout(FIRST_SESSION_MAX, settled).await;
    }
}

fn certificate_expiry(spec: &ClusterSpec) -> Duration {
    let expiry = spec.ca_config.as_ref().and_then(|config| config.node_cert_expiry.as_ref());
    expiry.map_or(DEFAULT_NODE_CERTIFICATE_EXPIRY, to_duration)
}

fn is_locked(spec: &ClusterSpec) -> bool {
    spec.encryption_config.is_some_and(|config| config.auto_lock_managers)
}

/// A Raft ID: any number but 0 that the group has never used.
fn raft_id() -> u64 {
    rand::random::<u64>().max(1)
}
