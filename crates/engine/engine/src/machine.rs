//! [`Machine`]: what all parts of the engine know about the machine that they run on.

mod applets;
mod shims;

use std::sync::Arc;

use parking_lot::Mutex;
use swarm_base::error::{Result, io as io_error};
use swarm_oci::cgroup::{CgroupLayout, LimitSupport};
use swarm_shim::ReadOnlyExecutable;

use crate::config::EngineConfig;

/// The engine's settings, the machine's cgroups, and the executable with the shim and the other applets.
pub(crate) struct Machine {
    /// The settings that the engine was opened with.
    pub(crate) config: EngineConfig,
    reloaded: Mutex<Arc<EngineConfig>>,
    pub(crate) executable: ReadOnlyExecutable,
    spawner: tokio::sync::Mutex<Option<shims::Spawner>>,
    pub(crate) cgroups: CgroupLayout,
    pub(crate) limit_support: LimitSupport,
}

impl Machine {
    /// Looks at the machine. The exec root must exist.
    pub(crate) fn open(config: EngineConfig) -> Result<Self> {
        let executable =
            ReadOnlyExecutable::open(&config.shim_exe, &config.exec_root.join("executable"))?;
        let cgroups = CgroupLayout::detect().map_err(io_error("reading cgroup mounts"))?;
        let limit_support = LimitSupport::detect(&cgroups);
        let reloaded = Mutex::new(Arc::new(config.clone()));
        let spawner = tokio::sync::Mutex::default();
        Ok(Self { config, reloaded, executable, spawner, cgroups, limit_support })
    }

    /// The settings after the last reload.
    pub(crate) fn current_config(&self) -> Arc<EngineConfig> {
        self.reloaded.lock().clone()
    }

    pub(crate) fn set_current_config(&self, config: EngineConfig) {
        *self.reloaded.lock() = Arc::new(config);
    }
}
