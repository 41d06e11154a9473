//! Describes the machine to the cluster and creates the task controllers.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use swarm_csi::NodeVolumes;
use swarm_engine::{Engine, ListOptions};
use swarm_housekeeping::Housekeeper;
use swarm_mixed_overlay::MixedOverlays;
use swarm_overlay::Overlays;
use swarm_peer::{Peers, Subject};
use swarm_proto::Channel;
use swarm_proto::network::OVERLAY;
use swarm_proto::reports::NodeReport;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{
    DataPath, EngineDescription, GenericResource, Node, NodeDescription, Platform,
    PluginDescription, Resources, Task, TaskPolicy,
};
use swarm_registry::RegistryConfig;
use tokio::sync::watch;
use tonic::Status;
use tracing::warn;

use super::attachment::{AttachmentController, Attachments};
use super::controller::ContainerController;
use super::disk;
use super::endpoints;
use super::expand::Machine;
use super::host::{self, Host};
use super::images::TaskImages;
use super::local_volumes::{Leases, LocalVolumes, StateRequests};
use super::observer::NodeObserver;
use super::plugins::DescribedPlugins;
use super::proxy::Proxies;
use super::spec::LABEL_PREFIX;
use crate::controller::{Controller, Executor};
use crate::dependencies::Dependencies;
use crate::tunnels::{self, PeerService, Receivers, TunnelSink};

/// How long a node that leaves waits for the removal of containers that no agent has removed.
const REMOVAL_MAX: Duration = Duration::from_secs(5);

/// The drivers that this engine always has, by kind.
const DRIVERS: [(&str, &str); 12] = [
    ("Log", "fluentd"),
    ("Log", "gelf"),
    ("Log", "journald"),
    ("Log", "json-file"),
    ("Log", "local"),
    ("Log", "syslog"),
    ("Network", "bridge"),
    ("Network", "host"),
    ("Network", "ipvlan"),
    ("Network", "macvlan"),
    ("Network", "null"),
    ("Volume", "local"),
];

/// The machine's properties that the executor cannot read from the kernel.
#[derive(Debug, Clone, Default)]
pub struct ExecutorConfig {
    /// The daemon's version, as `docker node inspect` shows it.
    pub engine_version: String,
    /// The daemon's labels (`--label`).
    pub labels: HashMap<String, String>,
    /// The node's resources other than CPU and memory (`--node-generic-resource`).
    pub generic_resources: Vec<GenericResource>,
    /// The privileges and devices that tasks may have.
    pub policy: TaskPolicy,
    /// Looks after the node's disk.
    pub housekeeper: Housekeeper,
    /// Serves the tunnels of managers; without it, the node accepts none.
    pub tunnels: Option<TunnelSink>,
    /// Supplies the jobs that back up the swarm's state.
    pub state_requests: Option<StateRequests>,
}

/// Runs tasks as containers of the embedded engine.
pub struct ContainerExecutor {
    engine: Engine,
    overlays: Overlays,
    mixed: MixedOverlays,
    images: TaskImages,
    plugins: DescribedPlugins,
    attachments: Arc<Attachments>,
    volumes: NodeVolumes,
    peers: Peers,
    proxies: Proxies,
    local_volumes: LocalVolumes,
    observer: Arc<parking_lot::Mutex<NodeObserver>>,
    config: ExecutorConfig,
    labels: watch::Sender<HashMap<String, String>>,
}

impl ContainerExecutor {
    /// An executor for an engine and its overlay networks. It fetches missing images from other nodes and from registries.
    pub fn new(
        engine: Engine,
        overlays: Overlays,
        registries: RegistryConfig,
        volumes: NodeVolumes,
        config: ExecutorConfig,
    ) -> Self {
        let peers = Peers::default();
        let images =
            TaskImages::new(&engine, registries, peers.clone(), config.housekeeper.clone());
        let labels = watch::Sender::new(config.labels.clone());
        let mixed =
            MixedOverlays::new(overlays.clone(), engine.config().exec_root.join("gossip.json"));
        Self {
            attachments: Arc::new(Attachments::new(mixed.clone())),
            mixed,
            local_volumes: LocalVolumes::new(engine.clone(), peers.clone()),
            engine,
            overlays,
            images,
            plugins: DescribedPlugins::default(),
            observer: Arc::default(),
            proxies: Proxies::default(),
            volumes,
            peers,
            config,
            labels,
        }
    }

    /// Takes over the settings that SIGHUP reloads.
    pub fn reload(&self, labels: HashMap<String, String>, registries: RegistryConfig) {
        self.images.reload(registries);
        if *self.labels.borrow() != labels {
            self.labels.send_replace(labels);
        }
    }

    async fn remove_tasks(&self) {
        let filters = [("label".to_owned(), vec![format!("{LABEL_PREFIX}.task")])];
        let options = ListOptions {
            all: true,
            filters: filters.into_iter().collect(),
            ..ListOptions::default()
        };
        let containers = match self.engine.listing().list(&options) {
            Ok(containers) => containers,
            Err(error) => return warn!(%error, "failed to list the tasks' containers"),
        };
        let remove = |id: String| async move {
            if let Err(error) = self.engine.remove(&id, true, true).await {
                warn!(container.id = id, %error, "failed to remove a task's container");
            }
        };
        let removals = containers.into_iter().filter_map(|container| container.id).map(remove);
        // The engine completes the removals that take longer.
        let _ = tokio::time::timeout(REMOVAL_MAX, join_all(removals)).await;
    }

    fn peer_service(&self) -> PeerService {
        let local_volumes = self.local_volumes.clone();
        let images = self.images.clone();
        Arc::new(move |request, stream| match request.subject {
            Some(Subject::ImageId(id)) => {
                Box::pin(images.clone().send(request.node_id, id, stream))
            }

            Some(Subject::VolumesTaskId(_)) => {
                Box::pin(local_volumes.clone().serve(request.volume_order, stream))
            }
            Some(Subject::Snapshot(wanted)) => {
                Box::pin(local_volumes.clone().send_snapshot(wanted, stream))
            }
            None => Box::pin(async {}),
        })
    }

    fn machine(&self) -> Machine {
        Machine {
            hostname: host::name(),
            os: std::env::consts::OS.to_owned(),
            architecture: std::env::consts::ARCH.to_owned(),
        }
    }

    async fn engine_description(&self) -> EngineDescription {
        let plugins = self.plugins.describe(&self.engine).await;
        let plugin = |(kind, name): (&str, &str)| PluginDescription {
            r#type: kind.to_owned(),
            name: name.to_owned(),
        };
        let has_overlays = self.overlays.support().await.overlay_error.is_empty();
        let drivers = DRIVERS.into_iter().chain(has_overlays.then_some(("Network", OVERLAY)));
        EngineDescription {
            engine_version: self.config.engine_version.clone(),
            labels: self.labels.borrow().clone(),
            plugins: drivers.map(plugin).chain(plugins).collect(),
        }
    }
}

#[swarm_base::boxed]
impl Executor for ContainerExecutor {
    async fn describe(&self) -> NodeDescription {
        let host = Host::read();
        let resources = Resources {
            nano_cpus: host.nano_cpus,
            memory_bytes: host.memory_bytes,
            generic: self.config.generic_resources.clone(),
        };
        let engine = self.engine_description().await;
        let support = self.overlays.support().await.clone();
        let routes = host::routes(&self.engine).await.unwrap_or_default();
        let data_path = DataPath {
            address: String::new(),
            wireguard_key: support.wireguard_key,
            overlay_error: support.overlay_error,
            ipv6_error: support.ipv6_error,
            encryption_error: support.encryption_error,
            checks_recipients: true,
            link_version: swarm_proto::link::VERSION,
            esp_error: support.esp_error,
            gateway_subnet: text_of(&self.engine.networks().gateway_subnet().borrow()),
            routes,
            ..DataPath::default()
        };
        let mut description = NodeDescription {
            data_path: Some(Box::new(data_path)),
            task_policy: Some(Box::new(self.config.policy.clone())),
            volume_census: Some(Box::new(self.local_volumes.census())),
            peer_port: self.peers.port().unwrap_or_default().into(),
            hostname: host.name,
            platform: Some(Platform {
                architecture: std::env::consts::ARCH.to_owned(),
                os: std::env::consts::OS.to_owned(),
            }),
            resources: Some(resources),
            csi_info: self.volumes.infos().borrow().clone(),
            engine: Some(engine),
            ..NodeDescription::default()
        };
        description.set_disk(self.config.housekeeper.reports().borrow().clone());
        description
    }

    fn labels(&self) -> watch::Receiver<HashMap<String, String>> {
        self.labels.subscribe()
    }

    async fn plugins_changed(&self) {
        self.plugins.changed(&self.engine).await;
    }

    async fn host_changed(&self, described: &NodeDescription) {
        host::changed(described, &self.engine).await;
    }

    async fn report_disk(
        &self,
        channel: Channel,
        session_id: &str,
        described: &NodeDescription,
    ) -> Result<(), Status> {
        disk::report(&self.config.housekeeper, channel, session_id, described).await
    }

    async fn gateway_changed(&self, described: &str) {
        // The engine outlives the executor.
        let _ = self
            .engine
            .networks()
            .gateway_subnet()
            .wait_for(|subnet| text_of(subnet) != described)
            .await;
    }

    async fn configure(&self, _node: &Node) {}

    fn join(&self) {
        self.engine.networking().set_lessor(Some(self.attachments.clone()));
    }

    fn note_working_session(&self) {
        self.proxies.note_working_session();
    }

    async fn follow_networks(&self, channel: Channel, session_id: &str) -> Result<(), Status> {
        self.attachments.channel.send_replace(Some(channel.clone()));
        endpoints::follow(&self.overlays, &self.mixed, &self.proxies, channel, session_id).await
    }

    async fn accept_tunnels(&self, channel: Channel) -> Result<(), Status> {
        let Some(tasks) = self.config.tunnels.clone() else { return std::future::pending().await };
        let peers = self.peers.clone();
        let volumes = self.local_volumes.clone();
        let images = self.images.clone();
        let run_errand: tunnels::ErrandService = Arc::new(move |mut errand| {
            let wanted = std::mem::take(&mut errand.images);
            Box::pin(images.clone().fetch_during(wanted, volumes.clone().run_errand(errand)))
        });
        let receivers = Receivers { tasks, peers, serve_peer: self.peer_service(), run_errand };
        tunnels::listen(channel, &receivers).await
    }

    async fn observe(&self, tasks: Vec<Arc<dyn Controller>>) -> NodeReport {
        let symptoms = self.mixed.symptoms().await;
        let observer = self.observer.clone();
        let engine = self.engine.clone();
        let observed =
            tokio::task::spawn_blocking(move || observer.lock().observe(&engine, symptoms, &tasks));
        observed.await.unwrap_or(NodeReport { is_provisional: true, ..NodeReport::default() })
    }

    async fn share_images(&self, channel: Channel) -> ! {
        self.images.follow(channel).await
    }

    fn mixed_overlays(&self) -> Option<&MixedOverlays> {
        Some(&self.mixed)
    }

    fn peers(&self) -> Option<&Peers> {
        Some(&self.peers)
    }

    fn leases(&self) -> Option<&Leases> {
        Some(self.local_volumes.leases())
    }

    fn cluster_volumes(&self) -> Option<&NodeVolumes> {
        Some(&self.volumes)
    }

    async fn detach(&self) {
        self.engine.networking().set_lessor(None);
        self.attachments.detach_all().await;
    }

    async fn leave(&self) {
        self.peers.leave();
        self.detach().await;
        self.remove_tasks().await;
        self.local_volumes.leases().leave().await;
        self.images.release().await;
        self.volumes.leave().await;
        self.engine.networking().end_leases().await;
        if let Err(error) = self.mixed.leave().await {
            warn!(%error, "failed to remove the overlay networks");
        }
    }

    fn controller(&self, task: &Task, dependencies: Arc<Dependencies>) -> Arc<dyn Controller> {
        if let Some(Runtime::Attachment(spec)) = task.runtime() {
            let engine = self.engine.clone();
            let all = self.attachments.clone();
            return Arc::new(AttachmentController::new(engine, all, task, &spec.container_id));
        }
        let controller = ContainerController::new(
            self.engine.clone(),
            self.mixed.clone(),
            self.images.clone(),
            task.clone(),
            &self.machine(),
            dependencies,
            self.volumes.clone(),
        );
        Arc::new(
            controller
                .with_local_volumes(&self.local_volumes, self.config.state_requests.as_ref())
                .among(&self.proxies)
                .allowing(self.config.policy.clone()),
        )
    }
}

fn text_of(subnet: &Option<impl ToString>) -> String {
    subnet.as_ref().map_or_default(ToString::to_string)
}
