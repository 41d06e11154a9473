//! `swarm daemon`: connects the engine, the node and the API, and runs until it gets a signal.
//!
//! | modules | what they do |
//! |---|---|
//! | `cluster`, `engine` | implement the API's `Cluster` with a `Node`, and its `EngineBackend` with an `Engine` |
//! | `flags`, `config_file`, `reload` | read dockerd's flags, convert `daemon.json` to flags, and apply changes at SIGHUP |
//! | `inherited` | derives our `daemon.json` from the settings of a dockerd |
//! | `access`, `listen` | decide who may connect |
//! | `directories`, `root_lock` | protect the data from other users and from a second daemon |
//! | `docker_paths` | provides dockerd's socket and volume directory while there is no dockerd |
//! | `monitor`, `metrics`, `route_metrics` | examine the swarm for alerts, and serve `/metrics` |
//! | `shutdown` | decides whether the daemon ends alone, with its machine or for dockerd, and has the steps that stop the containers |
//! | `systemd` | has everything that the daemon knows about systemd |

mod access;
mod address;
mod build_cache;
mod cluster;
mod cluster_store;
mod config_file;
mod directories;
mod docker_paths;
mod engine;
mod flags;
mod inherited;
mod insecure_registry;
mod listen;
mod log;
mod metrics;
mod mirror;
mod monitor;
pub mod open_files;
mod pidfile;
mod reload;
mod root_lock;
mod route_metrics;
mod runtimes;
mod shutdown;
mod systemd;
mod threads;

mod task_changes;

use std::sync::Arc;
use std::time::SystemTime;

pub use address::DEFAULT_SOCKET;
use anyhow::{Context as _, bail};
use docker_paths::DockerPaths;
use engine::EmbeddedEngine;
pub use flags::{DATA_ROOT, EXEC_ROOT, Flags};
pub use inherited::Settings;
use listen::{Bound, Sockets};
pub use root_lock::RootLock;
use shutdown::Ending;
pub use shutdown::TAKEOVER_MARK;
use swarm_access::Reception;
use swarm_agent::{ContainerExecutor, ExecutorConfig, parse_generic_resources};
use swarm_api::{ApiState, DaemonInfo, ExecInterruptions, Server, cluster_event};
use swarm_build_api::BuildKit;
use swarm_engine::{Engine, EngineConfig, LogDefaults};
use swarm_events::EventBus;
use swarm_housekeeping::Housekeeper;
use swarm_kv_overlay::ClusterStore;
use swarm_network::firewall::forwarding;
use swarm_network::{Bridge, BridgeConfig};
use swarm_node::{LocalState, Node, NodeConfig};
use swarm_proto::v1::TaskPolicy;
use swarm_proto::v1::watch_message::Event;
use swarm_registry::{RegistryConfig, Transfers};
use swarm_web_client::Proxies;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tracing::{info, warn};

/// Cluster changes that may wait to be published as events. Beyond that, the store waits.
const CHANGES_WAITING_MAX: usize = 64;
/// The bridge's packet size if the flag is 0.
const MTU: u32 = 1500;

/// Runs the daemon until it shuts down.
pub fn run(flags: Flags, arguments: &[String]) -> anyhow::Result<()> {
    if flags.shows_version {
        swarm_base::terminal::line(concat!("swarm version ", env!("CARGO_PKG_VERSION")));
        return Ok(());
    }
    let command_line = flags.clone();
    let flags = flags.with_config_file(arguments)?;
    let level = log::start(&flags)?;
    flags.warnings().iter().for_each(|warning| warn!("{warning}"));
    if flags.validate {
        validate(&flags)?;
        swarm_base::terminal::line("configuration OK");
        return Ok(());
    }
    if !nix::unistd::geteuid().is_root() {
        bail!("swarm daemon needs to be started with root privileges");
    }
    swarm_oci::kernel::check_kernel()?;
    threads::run(serve(flags, command_line, arguments, level))?
}

/// Checks what can be checked without creating anything.
fn validate(flags: &Flags) -> anyhow::Result<()> {
    directories::check_not_dockers(&flags.data_root)?;
    engine_config(flags)?;
    executor_config(flags)?;
    flags.backups()?;
    flags.builder()?;
    cluster_store::config(flags)?;
    Ok(())
}

async fn serve(
    flags: Flags,
    command_line: Flags,
    arguments: &[String],
    level: log::Level,
) -> anyhow::Result<()> {
    let mut signals = shutdown::Signals::listen(&flags.exec_root)?;
    let hangup = signal(SignalKind::hangup())?;
    // Validate the flags before anything is created.
    let mut engine_config = engine_config(&flags)?;
    open_files::raise(&mut engine_config);
    let executor_config = executor_config(&flags)?;
    let backups = flags.backups()?;
    let build_settings = flags.builder()?;
    let store_config = cluster_store::config(&flags)?;
    let has_store = store_config.is_some();
    let sockets = Sockets::from_flags(&flags)?;
    let _pidfile = pidfile::PidFile::create(&flags.pidfile)?;
    directories::prepare(&flags.data_root, &flags.exec_root)?;
    let _data_root = RootLock::take(&flags.data_root, "--data-root")?;
    let _exec_root = (flags.exec_root != flags.data_root)
        .then(|| RootLock::take(&flags.exec_root, "--exec-root"))
        .transpose()?;
    runtimes::install(&flags)?;
    let is_router = flags.networks.leaves_forward_policy();
    let directory = flags.exec_root.clone();
    forwarding::configure(forwarding::Settings { is_router, directory });
    set_oom_score(flags.oom_score_adjust);
    let mut bound = sockets.bind().await?;
    let mut tasks = JoinSet::new();
    // Before the engine opens, since it starts containers that may mount these paths.
    if let Some(paths) = DockerPaths::take(&flags, &mut bound).await {
        tasks.spawn(paths.hold());
    }
    let serves_api = bound
        .add_read_only(&flags.exec_root)
        .await
        .inspect_err(|error| warn!("this node takes no tasks with swarm.api=read: {error:#}"))
        .is_ok();
    let serves_dashboard = serves_api
        && bound
            .add_dashboard(&flags.exec_root)
            .await
            .inspect_err(|error| warn!("this node can't run the published dashboard: {error:#}"))
            .is_ok();
    let Bound { listeners, warnings, files: _socket_files, mountable } = bound;
    engine_config.api_sockets = mountable;
    let metrics_listener = match &flags.metrics_addr {
        Some(address) => Some(metrics::bind(address).await?),
        None => None,
    };
    let proxies = Proxies {
        http: flags.http_proxy.clone().unwrap_or_default(),
        https: flags.https_proxy.clone().unwrap_or_default(),
        exempt: flags.no_proxy.clone().unwrap_or_default(),
    };
    proxies.install();
    let id = engine::engine_id(&flags.data_root);
    let bridge = open_bridge(&flags, &id).await?;
    let engine_config = EngineConfig { id: id.clone(), expects_lessor: has_store, ..engine_config };
    let engine = Engine::open(engine_config, bridge).await.context("opening the engine")?;
    engine.images().keep_builds(flags.builds_kept());
    let csi_plugins = engine::plugins::for_cluster_volumes(engine.clone());
    let volumes = swarm_csi::NodeVolumes::open(&flags.data_root.join("csi"), csi_plugins);
    let (reception, visitors) = Reception::new(&flags.data_root);
    let cluster_volumes =
        engine::plugins::ClusterVolumes { here: volumes.clone(), reception: reception.clone() };
    let backend = Arc::new(EmbeddedEngine::new(engine.clone(), &flags, cluster_volumes));
    let prefers_buildkit = !flags.foreign.disables("buildkit");
    let builder =
        BuildKit::new(engine.clone(), backend.registry.clone(), build_settings, prefers_buildkit);
    let cache = Arc::new(build_cache::BuilderCache(builder.builder().clone()));
    let housekeeper = executor_config.housekeeper.clone();
    tasks.spawn(housekeeper.run(engine.clone(), cache, flags.image_gc_threshold));
    let registries = registry_config(&flags);
    let generic_resources = executor_config.generic_resources.clone();
    let (tunnel_sink, tunnels) = mpsc::channel(1);
    let (state_requests, state_requesters) = mpsc::channel(1);
    let mut executor_config = ExecutorConfig {
        tunnels: Some(tunnel_sink),
        state_requests: Some(state_requests),
        ..executor_config
    };
    executor_config.policy.serves_api = serves_api;
    executor_config.policy.serves_dashboard = serves_dashboard;
    tasks.spawn(volumes.clone().run());
    let overlays = engine.networks().overlays().clone();
    let executor =
        ContainerExecutor::new(engine.clone(), overlays, registries, volumes, executor_config);
    let executor = Arc::new(executor);
    let (listener_of_changes, changes) = mpsc::channel(CHANGES_WAITING_MAX);
    tasks.spawn(publish_changes(changes, engine.events().clone()));
    let engine_of_node = engine.clone();
    let node = Node::open(NodeConfig {
        reception: reception.clone(),
        directory: flags.data_root.join("swarm"),
        executor: executor.clone(),
        default_advertise: flags.swarm_default_advertise_addr.clone(),
        managed_subnets: Box::new(move || engine_of_node.networks().subnets()),
        backups,
        listener_of_changes,
    })
    .await;
    if has_store && node.status().state != LocalState::Inactive {
        node.shutdown().await;
        bail!("{}: start without them, and run `docker swarm leave`", cluster_store::INCOMPATIBLE);
    }
    tasks.spawn(cluster::supply_backup_jobs(node.clone(), state_requesters));
    let advertise = store_config.as_ref().and_then(|config| config.advertise);
    let store = store_config.map(|config| ClusterStore::new(config, id, engine.clone()));
    if let Some(store) = &store {
        tasks.spawn(store.clone().run());
    }
    let arguments = arguments.to_vec();
    let reloader = reload::Reloader {
        command_line,
        arguments,
        level,
        engine: engine.clone(),
        backend: backend.clone(),
        executor,
    };
    tasks.spawn(reloader.run(hangup));
    let findings = tokio::sync::watch::Sender::default();
    if let Some(listener) = metrics_listener {
        tasks.spawn(
            metrics::Exporter::new(
                node.clone(),
                backend.clone(),
                flags.data_root.clone(),
                findings.subscribe(),
            )?
            .serve(listener),
        );
    }
    tasks.spawn(
        monitor::Monitor {
            node: node.clone(),
            data_root: flags.data_root.clone(),
            reception: reception.clone(),
            findings,
        }
        .run(),
    );
    let daemon = DaemonInfo {
        generic_resources,
        warnings,
        cluster_store: flags.cluster_store.clone(),
        cluster_advertise: advertise.map_or_default(|address| address.to_string()),
        ..DaemonInfo::default()
    };
    let audit_log = reception.audit_log.clone();
    let cluster = Arc::new(cluster::NodeCluster { node: node.clone(), reception, has_store });
    let global = store.map(cluster_store::networks);
    let mut state = ApiState::new(cluster, backend.clone(), daemon);
    state.plugins = Some(backend);
    state.builder = Some(Arc::new(builder.clone()));
    state.global = global;
    state.exec_interruptions = ExecInterruptions::open(&flags.exec_root.join("exec-streams"));
    state.audit_log = Some(audit_log);
    tasks.spawn(Server::serve_visitors(visitors, state.clone()));
    tasks.spawn(Server::serve_tunnels(tunnels, state.clone(), flags.allow_service_privileged));
    swarm_base::memory::keep_trimmed();
    info!(version = env!("CARGO_PKG_VERSION"), "daemon has completed initialization");
    tasks.spawn(systemd::notify_ready(node.clone()));
    let mut is_takeover = false;
    Server::serve(listeners, state, async {
        let ending = signals.next().await;
        builder.stop();
        match ending {
            Ending::Daemon => info!("daemon is shutting down; containers keep running"),
            Ending::Machine => {
                info!("the machine is shutting down; stopping all containers");
                shutdown::stop_containers(&node, &engine, ending).await;
            }
            Ending::Takeover => {
                info!("dockerd gets this node; stopping all containers");
                shutdown::stop_containers(&node, &engine, ending).await;
                is_takeover = true;
            }
        }
    })
    .await;
    builder.shutdown().await;
    node.announce_end().await;
    node.shutdown().await;
    if is_takeover {
        node.remove_overlays().await;
    }
    tasks.shutdown().await;
    Ok(())
}

/// Publishes changes in the cluster as events, along with those of this machine.
async fn publish_changes(mut changes: mpsc::Receiver<Event>, events: EventBus) {
    while let Some(change) = changes.recv().await {
        if let Some(event) = cluster_event(change, SystemTime::now()) {
            events.publish_message(event);
        }
    }
}

async fn open_bridge(flags: &Flags, engine_id: &str) -> anyhow::Result<Option<Bridge>> {
    let name =
        flags.bridge.clone().unwrap_or_else(|| swarm_network::leftovers::DEFAULT_BRIDGE.to_owned());
    if name == "none" {
        return Ok(None);
    }
    let mut config = BridgeConfig {
        name,
        bip: flags.bip,
        mtu: if flags.mtu == 0 { MTU } else { flags.mtu },
        icc: flags.icc,
        ip_masq: flags.ip_masq,
        ..BridgeConfig::new(flags.data_root.join("network"))
    };
    let mut present = Vec::new();
    if let Some(name) = &flags.bridge {
        let all = swarm_network::addresses::host_addresses()?.into_iter();
        present.extend(all.filter(|own| own.interface == *name).map(|own| own.address));
    }
    flags.networks.apply_to_bridge(&mut config, &present, engine_id);
    match Bridge::open(config).await {
        Ok(bridge) => Ok(Some(bridge)),
        Err(error) => {
            warn!(%error, "the default bridge is not available: containers can only use the networks host and none");
            Ok(None)
        }
    }
}

fn engine_config(flags: &Flags) -> anyhow::Result<EngineConfig> {
    let shim = std::env::current_exe().context("finding this executable")?;
    let mut config = EngineConfig::new(flags.data_root.clone(), flags.exec_root.clone(), shim);
    config.cgroup_parent.clone_from(&flags.cgroup_parent);
    config.default_runtime.clone_from(&flags.default_runtime);
    config.plugin_dir.clone_from(&flags.plugin_dir);
    config.runtimes = runtimes::paths(flags)?;
    config.log_defaults =
        LogDefaults { driver: flags.log_driver.clone(), options: flags.log_options()? };
    config.dns.clone_from(&flags.dns);
    flags.containers.apply(&mut config)?;
    flags.networks.apply(&mut config)?;
    if flags.foreign.disables("cdi") {
        config.cdi_spec_dirs.clear();
    }
    config.check()?;
    Ok(config)
}

fn registry_config(flags: &Flags) -> RegistryConfig {
    let given = |limit: Option<u16>| limit.filter(|limit| *limit > 0);
    let default = Transfers::default();
    RegistryConfig {
        insecure: flags.insecure_registries.clone(),
        mirrors: flags.registry_mirrors.clone(),
        helpers: flags.credential_helpers.clone(),
        transfers: Transfers {
            downloads_max: given(flags.max_concurrent_downloads)
                .map_or(default.downloads_max, usize::from),
            uploads_max: given(flags.max_concurrent_uploads)
                .map_or(default.uploads_max, usize::from),
            download_attempts_max: given(flags.max_download_attempts)
                .map_or(default.download_attempts_max, u32::from),
        },
    }
}

fn executor_config(flags: &Flags) -> anyhow::Result<ExecutorConfig> {
    Ok(ExecutorConfig {
        engine_version: format!(
            "{}+swarm.{}",
            swarm_api::DOCKER_VERSION,
            env!("CARGO_PKG_VERSION")
        ),
        labels: flags.labels()?,
        generic_resources: parse_generic_resources(&flags.generic_resources)?,
        policy: TaskPolicy {
            allows_privileged: flags.allow_service_privileged,
            allowed_devices: flags.allow_service_devices.clone(),
            // `serves_api` and `serves_dashboard` are set once the sockets are served.
            ..TaskPolicy::default()
        },
        housekeeper: Housekeeper::default(),
        tunnels: None,
        state_requests: None,
    })
}

/// Without a choice of the user or the service manager, the daemon takes the score of the package's unit if it may.
fn set_oom_score(chosen: Option<i16>) {
    const PATH: &str = "/proc/self/oom_score_adj";
    if let Some(score) = chosen {
        if let Err(error) = std::fs::write(PATH, score.to_string()) {
            warn!(%error, "oom-score-adjust could not be set");
        }
    } else if std::fs::read_to_string(PATH).is_ok_and(|score| score.trim() == "0") {
        let _ = std::fs::write(PATH, "-500");
    }
}
