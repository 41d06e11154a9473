//! Opens the engine: creates its directories, and takes over what a former daemon left.

use std::path::Path;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use swarm_base::error::{Result, io as io_error};
use swarm_events::EventBus;
use swarm_image::ImageStore;
use swarm_network::Bridge;
use swarm_oci::cgroup::{CgroupLayout, LimitSupport};
use swarm_oci::seccomp;
use swarm_oci::spec::capabilities;
use swarm_shim::ReadOnlyExecutable;

use crate::base_layer;
use crate::config::EngineConfig;
use crate::container::Registry;
use crate::engine::{Engine, Inner};
use crate::needs::Needs;
use crate::network::Networks;
use crate::plugin::Plugins;
use crate::volume::Volumes;

impl Engine {
    /// Opens the engine on its data directories, adopts the containers that still run, and starts those whose restart
    /// policy asks for it. Without a bridge, containers can only use the networks `host` and `none`.
    pub async fn open(config: EngineConfig, bridge: Option<Bridge>) -> Result<Self> {
        config.check()?;
        for (directory, mode) in [
            // Records and bundles contain the containers' environment variables.
            (config.data_root.join("containers"), 0o700),
            (config.exec_root.join("containers"), 0o700),
            // Contains the set-user-ID programs of running containers.
            (config.data_root.join("overlay"), 0o710),
            (config.data_root.join("volumes"), 0o701),
            (config.exec_root.join("netns"), 0o711),
            (config.dns_dir(), 0o700),
            (config.routers_dir(), 0o700),
        ] {
            create_directory(&directory, mode)?;
        }
        let base_layer = config.base_layer();
        base_layer::create(&base_layer).map_err(io_error(base_layer.display()))?;
        let executable =
            ReadOnlyExecutable::open(&config.shim_exe, &config.exec_root.join("executable"))?;
        let events = EventBus::default();
        let images = ImageStore::open(&config.data_root.join("image"))?.with_events(&events);
        let cgroups = CgroupLayout::detect().map_err(io_error("reading cgroup mounts"))?;
        let containers = Arc::new(Mutex::new(Registry::default()));
        let plugins = Arc::new(Plugins::open(&config)?);
        let needs = Needs::default();
        let volumes =
            Volumes::open(&config, &events, plugins.clone(), containers.clone(), needs.clone())?;
        let networks = Networks::open(&config, bridge, events.clone(), containers.clone()).await?;
        let inner = Inner {
            reloaded: Mutex::new(Arc::new(config.clone())),
            plugins,
            config,
            executable,
            images,
            volumes,
            events,
            networks,
            leases: Default::default(),
            needs,
            dns: OnceLock::new(),
            limit_support: LimitSupport::detect(&cgroups),
            cgroups,
            containers,
            execs: Mutex::default(),
            scratch_removals: tokio_util::task::TaskTracker::new(),
            is_shutting_down: false.into(),
        };
        let engine = Self { inner: Arc::new(inner) };
        engine.remove_steps();
        engine.remove_scratch();
        engine.start_plugins().await;
        engine.adopt_all().await?;
        engine.resume_after_commits().await;
        engine.watch_log_sockets();
        engine.drop_removed_images();
        // Compile the default profile now, so that the first container does not have to wait for it.
        tokio::task::spawn_blocking(|| {
            let default_set = capabilities::effective(false, &[], &[]);
            if let Err(error) = default_set.and_then(seccomp::warm_up) {
                tracing::error!(%error, "compiling the default seccomp profile failed");
            }
        });
        Ok(engine)
    }
}

/// Creates a directory and its parents. An existing directory loses the permissions that `mode` does not include.
fn create_directory(directory: &Path, mode: u32) -> Result<()> {
    use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
    if let Some(parent) = directory.parent() {
        let mut builder = std::fs::DirBuilder::new();
        builder.recursive(true).mode(0o711).create(parent).map_err(io_error(parent.display()))?;
    }
    let mut builder = std::fs::DirBuilder::new();
    let made = builder.recursive(true).mode(mode).create(directory);
    made.and_then(|()| {
        let permissions = std::fs::metadata(directory)?.permissions();
        let permitted = std::fs::Permissions::from_mode(permissions.mode() & mode);
        std::fs::set_permissions(directory, permitted)
    })
    .map_err(io_error(directory.display()))
}
