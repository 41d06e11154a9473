//! The volume and log plugins in the node's description, by which managers place tasks.

use std::time::Duration;

use parking_lot::Mutex;
use swarm_engine::Engine;
use swarm_proto::v1::PluginDescription;

/// How often the node looks for sockets that nobody has asked about. Docker looks every 20 seconds.
const SCAN_INTERVAL: Duration = Duration::from_secs(10);

/// The plugins that the managers were told about.
#[derive(Default)]
pub(super) struct DescribedPlugins(Mutex<Vec<PluginDescription>>);

impl DescribedPlugins {
    /// The plugins for a new description.
    pub(super) async fn describe(&self, engine: &Engine) -> Vec<PluginDescription> {
        let plugins = current(engine).await;
        self.0.lock().clone_from(&plugins);
        plugins
    }

    /// Returns when the engine has other plugins.
    pub(super) async fn changed(&self, engine: &Engine) {
        let described = self.0.lock().clone();
        let mut changes = engine.plugins().changes();
        while current(engine).await == described {
            let _ = tokio::time::timeout(SCAN_INTERVAL, changes.changed()).await;
        }
    }
}

async fn current(engine: &Engine) -> Vec<PluginDescription> {
    let (volume, log) = engine.plugins().drivers().await;
    let of = |kind: &'static str| move |name| PluginDescription { r#type: kind.to_owned(), name };
    volume.into_iter().map(of("Volume")).chain(log.into_iter().map(of("Log"))).collect()
}
