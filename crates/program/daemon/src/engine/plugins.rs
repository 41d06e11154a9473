//! Implements [`PluginBackend`] with the embedded engine.

use std::path::Path;

use bollard_stubs::models::SystemInfo;
use serde_json::{Map, Value, json};
use swarm_access::Reception;
use swarm_api::engine_backend::{BodyReader, EngineResult, ProgressStream};
use swarm_api::{ApiError, Filters, PluginBackend, PullPlugin};
use swarm_base::error::Error;
use swarm_csi::NodeVolumes;
use swarm_engine::plugin::Kind;
use swarm_engine::{Engine, InstallRequest, PluginManager};
use swarm_image::Reference;
use swarm_proto::v1::Volume;

use super::error::refused;
use super::{EmbeddedEngine, credentials, progress};

#[swarm_base::boxed]
impl PluginBackend for EmbeddedEngine {
    fn list(&self, filters: &Filters) -> EngineResult<Vec<Value>> {
        self.engine.plugins().list(filters).map_err(refused)
    }

    fn inspect(&self, name: &str) -> EngineResult<Value> {
        self.engine.plugins().inspect(name).map_err(refused)
    }

    async fn create(&self, name: &str, archive: BodyReader) -> EngineResult<()> {
        self.engine.plugin_manager().create(name, archive).await.map_err(refused)
    }

    async fn privileges(&self, remote: &str, auth: &str) -> EngineResult<Value> {
        let remote = reference(remote)?;
        let auth = credentials(auth);
        let privileges = PluginManager::privileges(&self.registry, &remote, &auth).await;
        Ok(json!(privileges.map_err(refused)?))
    }

    async fn install(&self, pull: PullPlugin) -> EngineResult<(String, ProgressStream)> {
        let request = install_request(&pull)?;
        let name = PluginManager::name_for(&request.remote, &pull.name).map_err(refused)?;
        let engine = self.engine.clone();
        let registry = self.registry.clone();
        let own = name.clone();
        let progress = progress::run(|progress| async move {
            engine.plugin_manager().install(&registry, own, request, &progress).await.map(|()| None)
        });
        Ok((name, progress.await?))
    }

    async fn upgrade(&self, pull: PullPlugin) -> EngineResult<ProgressStream> {
        let request = install_request(&pull)?;
        let engine = self.engine.clone();
        let registry = self.registry.clone();
        progress::run(|progress| async move {
            engine
                .plugin_manager()
                .upgrade(&registry, &pull.name, request, &progress)
                .await
                .map(|()| None)
        })
        .await
    }

    async fn push(&self, name: &str, auth: &str) -> EngineResult<ProgressStream> {
        let engine = self.engine.clone();
        let registry = self.registry.clone();
        let name = name.to_owned();
        let auth = credentials(auth);
        progress::run(|progress| async move {
            engine.plugin_manager().push(&registry, &name, &auth, &progress).await.map(|()| None)
        })
        .await
    }

    async fn enable(&self, name: &str, timeout_seconds: u64) -> EngineResult<()> {
        self.engine.plugin_manager().enable(name, timeout_seconds).await.map_err(refused)
    }

    async fn disable(&self, name: &str, force: bool) -> EngineResult<()> {
        if !force {
            self.check_cluster_volumes(name)?;
        }
        self.engine.plugin_manager().disable(name, force).await.map_err(refused)
    }

    async fn set(&self, name: &str, assignments: Vec<String>) -> EngineResult<()> {
        self.engine.plugin_manager().set(name, &assignments).await.map_err(refused)
    }

    async fn remove(&self, name: &str, force: bool) -> EngineResult<()> {
        if !force {
            self.check_cluster_volumes(name)?;
        }
        self.engine.plugin_manager().remove(name, force).await.map_err(refused)
    }

    async fn volume_status(&self, volume: &str) -> EngineResult<Map<String, Value>> {
        self.engine.volumes().inspect(volume).await.map(|(_, status)| status).map_err(refused)
    }
}

/// Where a node learns which CSI plugins it needs.
#[derive(Clone)]
pub(crate) struct ClusterVolumes {
    pub(crate) here: NodeVolumes,
    /// On a manager, it has the swarm's volumes.
    pub(crate) reception: Reception,
}

impl EmbeddedEngine {
    /// A CSI plugin is in use while it has a volume here. On a manager, which may come to lead, any volume counts.
    fn check_cluster_volumes(&self, name: &str) -> EngineResult<()> {
        let plugin = self.engine.plugins().inspect(name).map_err(refused)?;
        let name = plugin["Name"].as_str().unwrap_or(name);
        let is_plugin =
            |driver: &str| driver == name || Some(driver) == name.strip_suffix(":latest");
        let has_plugin = |volume: &Volume| {
            let driver = volume.spec.as_ref().and_then(|spec| spec.driver.as_ref());
            driver.is_some_and(|driver| is_plugin(&driver.name))
        };
        let tables = self.cluster_volumes.reception.tables();
        let why = if self.cluster_volumes.here.need(is_plugin) {
            "this node has one of its cluster volumes"
        } else if tables.is_some_and(|tables| tables.iter::<Volume>().any(|it| has_plugin(it))) {
            "every manager needs it while it has cluster volumes"
        } else {
            return Ok(());
        };
        Err(refused(Error::conflict(format!("plugin {name} is in use: {why}"))))
    }
}

/// Adds the plugins to the drivers that `docker info` lists.
pub(super) async fn add_drivers(engine: &Engine, info: &mut SystemInfo) {
    let (volume, log) = engine.plugins().drivers().await;
    let plugins = info.plugins.get_or_insert_default();
    plugins.volume.get_or_insert_default().extend(volume);
    plugins.log.get_or_insert_default().extend(log);
}

/// The CSI plugins: the managed ones, then those with a socket in the plugin directory.
pub(crate) fn for_cluster_volumes(engine: Engine) -> swarm_csi::Plugins {
    swarm_csi::Plugins::new(move || {
        let mut all = Vec::new();
        for plugin in engine.plugins().managed(Kind::Csi) {
            let published = plugin.host_path(Path::new("/data/published"));
            // A volume may name its driver with or without the default tag.
            for name in [plugin.name()].into_iter().chain(plugin.name().strip_suffix(":latest")) {
                all.extend(plugin.socket().map(|socket| swarm_csi::Location {
                    name: name.to_owned(),
                    socket: socket.to_owned(),
                    published_dir: Some(published.clone()),
                }));
            }
        }
        all.extend(swarm_csi::sockets_in(&engine.config().plugin_dir));
        all
    })
}

fn reference(remote: &str) -> EngineResult<Reference> {
    Reference::parse(remote).map(Reference::or_latest).map_err(refused)
}

fn install_request(pull: &PullPlugin) -> EngineResult<InstallRequest> {
    let granted = serde_json::from_value(json!(pull.granted))
        .map_err(|error| ApiError::invalid(format!("failed to parse privileges: {error}")))?;
    Ok(InstallRequest { remote: reference(&pull.remote)?, auth: credentials(&pull.auth), granted })
}
