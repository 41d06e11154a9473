//! `docker plugin`: the plugins that the engine runs itself.
//!
//! `install` adds them, and `lifecycle` enables, disables and removes them. `process` keeps one running, as a container
//! that is `unlisted`, with the settings of `sandbox`. Mirrors moby's `plugin.Manager`.

mod install;
mod lifecycle;
mod process;
mod sandbox;
mod unlisted;

use std::sync::Arc;

use swarm_events::EventBus;

use crate::bundle::Bundles;
use crate::log_plugins::LogPlugins;
use crate::machine::Machine;
use crate::plugin::Plugins;
use crate::volume::Volumes;

pub use install::InstallRequest;

/// Installs, runs and removes the managed plugins. Clones share them.
#[derive(Clone)]
pub struct PluginManager {
    machine: Arc<Machine>,
    plugins: Arc<Plugins>,
    bundles: Bundles,
    volumes: Arc<Volumes>,
    log_plugins: Arc<LogPlugins>,
    events: EventBus,
}

impl PluginManager {
    pub(crate) fn new(
        machine: Arc<Machine>,
        plugins: Arc<Plugins>,
        bundles: Bundles,
        volumes: Arc<Volumes>,
        log_plugins: Arc<LogPlugins>,
        events: EventBus,
    ) -> Self {
        Self { machine, plugins, bundles, volumes, log_plugins, events }
    }
}
