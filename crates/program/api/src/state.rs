//! The state that every handler gets: the cluster, the engine and the description of the daemon.

use std::sync::Arc;

use swarm_access::AuditLog;
use swarm_proto::Channel;
use swarm_proto::v1::GenericResource;

use crate::build::backend::BuildBackend;
use crate::cluster::Cluster;
use crate::distribution::lookup::{RecentLookups, Resolved};
use crate::engine_backend::EngineBackend;
use crate::engine_backend::lookup::LookupFault;
use crate::exec::interruptions::ExecInterruptions;
use crate::networks::global::GlobalNetworks;
use crate::plugins::backend::PluginBackend;

/// The daemon's description in `/version`, `/info` and headers.
#[derive(Debug, Clone)]
pub struct DaemonInfo {
    /// The daemon's own version.
    pub server_version: String,
    /// The commit that it was built from.
    pub git_commit: String,
    /// When it was built, RFC 3339; empty if unknown.
    pub build_time: String,
    /// Whether the daemon runs with `--debug`.
    pub debug: bool,
    /// Additional warnings for `docker info`, such as that about an unprotected TCP socket.
    pub warnings: Vec<String>,
    /// The node's generic resources, which tasks can reserve besides CPU and memory.
    pub generic_resources: Vec<GenericResource>,
    /// The URL of `--cluster-store`; empty without one.
    pub cluster_store: String,
    /// The address and port of `--cluster-advertise`; empty without one.
    pub cluster_advertise: String,
}

impl Default for DaemonInfo {
    fn default() -> Self {
        Self {
            server_version: env!("CARGO_PKG_VERSION").to_owned(),
            git_commit: String::new(),
            build_time: String::new(),
            debug: false,
            warnings: Vec::new(),
            generic_resources: Vec::new(),
            cluster_store: String::new(),
            cluster_advertise: String::new(),
        }
    }
}

/// The API's interfaces to the cluster and the engine, and the daemon's description. Cheap to clone.
#[derive(Clone)]
pub struct ApiState {
    /// This node's membership in a swarm.
    pub cluster: Arc<dyn Cluster>,
    /// This node's containers, images, volumes and networks.
    pub engine: Arc<dyn EngineBackend>,
    /// The daemon's description.
    pub daemon: Arc<DaemonInfo>,
    /// The networks in the cluster store, if the daemon has one.
    pub global: Option<Arc<dyn GlobalNetworks>>,
    /// The execs whose stream was cut. By default, no daemon learns of those of its predecessor.
    pub exec_interruptions: ExecInterruptions,
    pub(crate) failed_lookups: RecentLookups<LookupFault>,
    pub(crate) resolved_lookups: RecentLookups<Resolved>,
    /// This node's managed plugins, if its engine has them.
    pub plugins: Option<Arc<dyn PluginBackend>>,
    /// This node's builder, if its engine has one.
    pub builder: Option<Arc<dyn BuildBackend>>,
    /// Where changes and refusals are recorded.
    pub audit_log: Option<AuditLog>,
    /// Takes the place of the cluster's channel for the users of a manager that has no leader.
    pub(crate) last_state: Option<Channel>,
    /// Whether the client is the daemon itself, which examines its swarm.
    pub(crate) is_routine: bool,
}

impl ApiState {
    /// The state of one daemon.
    pub fn new(
        cluster: Arc<dyn Cluster>,
        engine: Arc<dyn EngineBackend>,
        daemon: DaemonInfo,
    ) -> Self {
        Self {
            cluster,
            engine,
            daemon: Arc::new(daemon),
            global: None,
            plugins: None,
            builder: None,
            audit_log: None,
            last_state: None,
            is_routine: false,
            exec_interruptions: ExecInterruptions::default(),
            failed_lookups: RecentLookups::default(),
            resolved_lookups: RecentLookups::default(),
        }
    }
}
