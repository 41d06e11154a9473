//! Finds a plugin by its name and kind, and lists the plugins of a kind. A managed plugin comes before a socket.

use std::path::PathBuf;
use std::time::Duration;

use futures::future::join_all;
use serde::Deserialize;
use swarm_base::ErrorClass;
use swarm_base::error::{Error, Result};
use tokio::sync::watch;

use super::client::{CALL_MAX, Endpoint, Failure};
use super::config::Kind;
use super::discovery;
use super::discovery::Found;
use super::store::{Activation, Managed, Plugins, not_found};
use super::supervisor::START_MAX;
use crate::container_id::ContainerId;

/// How long a list waits for a plugin's first answer. `docker info` and the node's registration wait as long.
const LIST_ACTIVATION_MAX: Duration = Duration::from_secs(1);
/// How often a plugin that is expected is looked for.
const RETRY_DELAY: Duration = Duration::from_millis(200);

impl Plugins {
    /// Finds a plugin. Waits for a managed one that is starting.
    #[swarm_base::boxed]
    pub async fn find(&self, name: &str, kind: Kind) -> Result<Endpoint> {
        match self.resolve(name) {
            Ok(plugin) => return plugin.when_ready(name, kind).await,
            Err(error) if error.class() != ErrorClass::NotFound => return Err(error),
            Err(_) => {}
        }
        let file = discovery::find(&self.plugin_dir, name)?.ok_or_else(|| not_found(name))?;
        let (endpoint, kinds) =
            self.activate(name, file, CALL_MAX).await.map_err(|failure| match failure {
                Failure::Unreachable(why) => Error::new(ErrorClass::Unavailable, why),
                other => other.into(),
            })?;
        if kinds.contains(&kind) { Ok(endpoint) } else { Err(lacks(name, kind)) }
    }

    /// Like [`find`](Self::find), for a plugin that was there before. After a reboot, it may start later than its users.
    pub(crate) async fn expect(&self, name: &str, kind: Kind) -> Result<Endpoint> {
        let deadline = tokio::time::Instant::now() + START_MAX;
        loop {
            let found = self.find(name, kind).await;
            let class = found.as_ref().err().map(Error::class);
            let may_come = matches!(class, Some(ErrorClass::NotFound | ErrorClass::Unavailable));
            if !may_come || tokio::time::Instant::now() >= deadline {
                return found;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// The enabled plugins of a kind that the engine runs. One may still be starting.
    pub fn managed(&self, kind: Kind) -> Vec<Endpoint> {
        let all = self.all().into_iter();
        let enabled = all.filter(|plugin| plugin.read(|r| r.is_enabled && r.config.provides(kind)));
        enabled.map(|plugin| plugin.endpoint()).collect()
    }

    /// The names of the volume plugins and of the log plugins.
    #[swarm_base::boxed]
    pub async fn drivers(&self) -> (Vec<String>, Vec<String>) {
        let others = self.others().await;
        let names = |kind| {
            let managed = self.managed(kind);
            let others = others.iter().filter(|(_, kinds)| kinds.contains(&kind));
            let all = managed.iter().chain(others.map(|(endpoint, _)| endpoint));
            all.map(|endpoint| endpoint.name.clone()).collect()
        };
        (names(Kind::Volume), names(Kind::Log))
    }

    /// The name that a plugin shows, which has a tag if the plugin is managed.
    pub(crate) fn full_name(&self, name: &str) -> String {
        self.resolve(name).map_or_else(|_| name.to_owned(), |plugin| plugin.name.clone())
    }

    /// The host's path of the pipe from a container to this log plugin.
    pub(crate) fn log_pipe(&self, driver: &str, container: &ContainerId) -> PathBuf {
        let directory = match self.resolve(driver) {
            Ok(plugin) => plugin.exec_directory.join("logging"),
            Err(_) => self.plugin_dir.with_file_name("logging"),
        };
        directory.join(container.as_str())
    }

    /// Reports when a plugin was enabled, disabled or newly found.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// The plugins with a socket or a spec file that have answered.
    async fn others(&self) -> Vec<(Endpoint, Vec<Kind>)> {
        let names = discovery::names(&self.plugin_dir);
        self.activations.lock().retain(|name, _| names.contains(name));
        let activations = names.iter().map(|name| async move {
            let file = discovery::find(&self.plugin_dir, name).ok()??;
            self.activate(name, file, LIST_ACTIVATION_MAX).await.ok()
        });
        join_all(activations).await.into_iter().flatten().collect()
    }

    /// Asks a plugin what it provides, once for each file.
    async fn activate(
        &self,
        name: &str,
        file: Found,
        limit: Duration,
    ) -> std::result::Result<(Endpoint, Vec<Kind>), Failure> {
        #[derive(Default, Deserialize)]
        #[serde(default, rename_all = "PascalCase")]
        struct Manifest {
            implements: Vec<String>,
        }
        let name = name.to_owned();
        let address = file.address.clone();
        let endpoint = Endpoint {
            name,
            address,
            socket_root: None,
            directories: Vec::new(),
            call_max: CALL_MAX,
        };
        if let Some(known) = self.activations.lock().get(&endpoint.name)
            && known.file == file
        {
            return Ok((endpoint, known.kinds.clone()));
        }
        let hurried = endpoint.clone().within(limit);
        let manifest: Manifest = match hurried.call("Plugin.Activate", &()).await {
            // A CSI plugin has its socket in the same directory, and does not speak this protocol.
            Err(Failure::Garbled(_)) if endpoint.socket().is_some() => Manifest::default(),
            answer => answer?,
        };
        for interface in manifest.implements.iter().filter(|name| Kind::of(name).is_none()) {
            tracing::warn!(
                plugin = endpoint.name,
                interface,
                "this kind of plugin is not supported"
            );
        }
        let kinds: Vec<Kind> = manifest.implements.iter().filter_map(|i| Kind::of(i)).collect();
        let activation = Activation { file, kinds: kinds.clone() };
        self.activations.lock().insert(endpoint.name.clone(), activation);
        self.changes.send_replace(());
        Ok((endpoint, kinds))
    }
}

impl Managed {
    async fn when_ready(&self, name: &str, kind: Kind) -> Result<Endpoint> {
        if !self.read(|record| record.is_enabled) {
            return Err(Error::conflict(format!("plugin {name} found but disabled")));
        }
        if !self.read(|record| record.config.provides(kind)) {
            return Err(lacks(name, kind));
        }
        let mut is_ready = self.is_ready.subscribe();
        if tokio::time::timeout(START_MAX, is_ready.wait_for(|is| *is)).await.is_err() {
            let message = format!("plugin {name} is enabled, but does not run");
            return Err(Error::new(ErrorClass::Unavailable, message));
        }
        Ok(self.endpoint())
    }
}

fn lacks(name: &str, kind: Kind) -> Error {
    Error::system(format!("plugin {name} does not provide {:?} capability", kind.interface()))
}
