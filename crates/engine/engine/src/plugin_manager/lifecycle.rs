//! `docker plugin enable`, `disable`, `set` and `rm`, and the start of plugins with the daemon.

use std::collections::HashMap;

use bollard_stubs::models::EventMessageTypeEnum;
use swarm_base::error::{Error, Result};
use tokio::sync::MutexGuard;

use super::{PluginManager, sandbox};
use crate::plugin::store::{Managed, not_found};
use crate::plugin::supervisor::Supervisor;

impl PluginManager {
    /// Adopts or starts the enabled plugins in the background. Their users wait for them; the daemon does not.
    pub(crate) async fn start_all(&self) {
        for plugin in self.plugins.all() {
            *plugin.operation.lock().await = Some(Supervisor::start(self, &plugin, None));
        }
    }

    /// Stops all plugins. Those that are enabled start with the next daemon.
    pub(crate) async fn stop_all(&self) {
        let plugins = self.plugins.all();
        let stops =
            plugins.iter().map(async |plugin| stop(&mut *plugin.operation.lock().await).await);
        futures::future::join_all(stops).await;
    }

    /// Starts a plugin, and keeps it running. A call to it may take `timeout_seconds`; 0 is the default.
    pub async fn enable(&self, name: &str, timeout_seconds: u64) -> Result<()> {
        let plugin = self.plugins.resolve(name)?;
        let mut supervisor = plugin.lock().await?;
        if plugin.read(|record| record.is_enabled) {
            let message = format!("plugin already enabled: plugin {} is enabled", plugin.name);
            return Err(Error::conflict(message));
        }
        stop(&mut supervisor).await;
        let run = plugin.start(self).await?;
        let saved = plugin.update(|record| {
            record.is_enabled = true;
            record.timeout_seconds = timeout_seconds;
        });
        // If the record was not saved, the supervisor stops the plugin.
        *supervisor = Some(Supervisor::start(self, &plugin, Some(run)));
        saved?;
        self.log_plugins.resume_logging(&plugin.endpoint()).await;
        self.plugins.changes.send_replace(());
        self.publish("enable", plugin.id.as_str(), name);
        Ok(())
    }

    /// Stops a plugin; one that is in use only with `force`.
    pub async fn disable(&self, name: &str, force: bool) -> Result<()> {
        let plugin = self.plugins.resolve(name)?;
        let mut supervisor = plugin.lock().await?;
        if !force {
            self.check_unused(&plugin)?;
        }
        if !plugin.read(|record| record.is_enabled) {
            let name = &plugin.name;
            let message = format!("plugin is already disabled: plugin {name} found but disabled");
            return Err(Error::conflict(message));
        }
        self.switch_off(&plugin, &mut supervisor).await?;
        self.publish("disable", plugin.id.as_str(), name);
        Ok(())
    }

    /// Changes the settings of a disabled plugin: all of them, or none.
    pub async fn set(&self, name: &str, assignments: &[String]) -> Result<()> {
        let plugin = self.plugins.resolve(name)?;
        let _operation = plugin.lock().await?;
        let mut record = plugin.record();
        if record.is_enabled {
            let message = "cannot set on an active plugin, disable plugin before setting";
            return Err(Error::system(message));
        }
        for assignment in assignments {
            record.settings.set(&record.config, assignment)?;
        }
        plugin.update(|stored| stored.settings = record.settings)
    }

    /// Removes a plugin; one that is enabled or in use only with `force`.
    pub async fn remove(&self, name: &str, force: bool) -> Result<()> {
        let plugin = self.plugins.resolve(name)?;
        let mut supervisor = plugin.lock().await?;
        if !force {
            self.check_unused(&plugin)?;
            if plugin.read(|record| record.is_enabled) {
                return Err(Error::conflict(format!("plugin {} is enabled", plugin.name)));
            }
        }
        self.switch_off(&plugin, &mut supervisor).await?;
        sandbox::release(&plugin)?;
        self.plugins.remove(&plugin)?;
        self.publish("remove", plugin.id.as_str(), name);
        Ok(())
    }

    pub(super) fn publish(&self, action: &str, id: &str, name: &str) {
        let attributes = HashMap::from([("name".to_owned(), name.to_owned())]);
        self.events.publish(EventMessageTypeEnum::PLUGIN, action, id, attributes);
    }

    async fn switch_off(
        &self,
        plugin: &Managed,
        supervisor: &mut Option<Supervisor>,
    ) -> Result<()> {
        plugin.update(|record| record.is_enabled = false)?;
        self.plugins.changes.send_replace(());
        stop(supervisor).await;
        Ok(())
    }

    /// A plugin is in use while it has a volume, or takes the log of a running container.
    fn check_unused(&self, plugin: &Managed) -> Result<()> {
        if self.volumes.of_plugins.has_driver(&plugin.name)
            || self.log_plugins.is_in_use(&plugin.name)
        {
            return Err(Error::conflict(format!("plugin {} is in use", plugin.name)));
        }
        Ok(())
    }
}

impl Managed {
    /// Takes the operation lock, unless the plugin was removed in the meantime.
    pub(super) async fn lock(&self) -> Result<MutexGuard<'_, Option<Supervisor>>> {
        let guard = self.operation.lock().await;
        if self.directory.exists() { Ok(guard) } else { Err(not_found(&self.name)) }
    }
}

pub(super) async fn stop(supervisor: &mut Option<Supervisor>) {
    if let Some(supervisor) = supervisor.take() {
        supervisor.stop().await;
    }
}
