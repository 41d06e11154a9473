//! `docker plugin ls` and `inspect`.

use serde_json::{Value, json};
use swarm_base::error::Result;
use swarm_docker_values::filter::{Filters, boolean, values};

use super::store::{Managed, Plugins, Record};

impl Plugins {
    /// Describes the managed plugins that pass the filters `enabled` and `capability`.
    pub fn list(&self, filters: &Filters) -> Result<Vec<Value>> {
        let enabled = boolean(filters, "enabled")?;
        let wanted = values(filters, "capability");
        let passes = |record: &Record| {
            let mut own = record.config.capabilities();
            enabled.is_none_or(|enabled| enabled == record.is_enabled)
                && (wanted.is_empty() || own.any(|own| wanted.iter().any(|one| one == own)))
        };
        let all = self.all();
        Ok(all.iter().filter(|plugin| plugin.read(passes)).map(|p| describe(p)).collect())
    }

    /// Describes a managed plugin.
    pub fn inspect(&self, name: &str) -> Result<Value> {
        self.resolve(name).map(|plugin| describe(&plugin))
    }
}

fn describe(plugin: &Managed) -> Value {
    let Record { name, reference, is_enabled, mut config, settings, .. } = plugin.record();
    // Docker shows the user's sources and paths in the config too.
    config.mounts = config.mounts.map(|_| settings.mounts.clone());
    config.linux.devices = config.linux.devices.map(|_| settings.devices.clone());
    json!({
        "Config": config,
        "Enabled": is_enabled,
        "Id": plugin.id,
        "Name": name,
        "PluginReference": reference,
        "Settings": settings,
    })
}
