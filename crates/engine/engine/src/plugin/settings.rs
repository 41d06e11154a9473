//! `docker plugin set`: the parts of a plugin's config that the user may change.

use serde::{Deserialize, Serialize};
use swarm_base::error::{Error, Result};

use super::config::{Config, Device, Mount};

/// The values that the plugin runs with.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Settings {
    pub(crate) args: Vec<String>,
    pub(crate) devices: Vec<Device>,
    pub(crate) env: Vec<String>,
    pub(crate) mounts: Vec<Mount>,
}

impl Settings {
    /// The config's defaults.
    pub(crate) fn of(config: &Config) -> Self {
        let variables = config.env.iter().flatten();
        let env = variables.filter_map(|v| Some(format!("{}={}", v.name, v.value.as_ref()?)));
        Self {
            args: config.args.value.clone().unwrap_or_default(),
            devices: config.linux.devices.clone().unwrap_or_default(),
            env: env.collect(),
            mounts: config.mounts.clone().unwrap_or_default(),
        }
    }

    /// Applies `NAME[.FIELD][=VALUE]`.
    pub(crate) fn set(&mut self, config: &Config, assignment: &str) -> Result<()> {
        let (key, value) = assignment.split_once('=').unwrap_or((assignment, ""));
        if key.is_empty() {
            return Err(Error::invalid("invalid format, must be <name>[.<field>][=<value>]"));
        }
        let (name, field) = key.rsplit_once('.').unwrap_or((key, ""));
        let allow = |settable: &Option<Vec<String>>, only: &str| {
            check_field(name, field, settable.as_deref().unwrap_or_default(), only)
        };
        if let Some(variable) = config.env.iter().flatten().find(|v| v.name == name) {
            allow(&variable.settable, "value")?;
            let line = format!("{name}={value}");
            match self.env.iter_mut().find(|line| line.split('=').next() == Some(name)) {
                Some(old) => *old = line,
                None => self.env.push(line),
            }
        } else if let Some(mount) = self.mounts.iter_mut().find(|mount| mount.name == name) {
            allow(&mount.settable, "source")?;
            let missing = || Error::invalid("plugin config has no mount source");
            value.clone_into(mount.source.as_mut().ok_or_else(missing)?);
        } else if let Some(device) = self.devices.iter_mut().find(|device| device.name == name) {
            allow(&device.settable, "path")?;
            let missing = || Error::invalid("plugin config has no device path");
            value.clone_into(device.path.as_mut().ok_or_else(missing)?);
        } else if config.args.name == name {
            allow(&config.args.settable, "value")?;
            self.args = value.split(' ').map(str::to_owned).collect();
        } else {
            let message = format!("setting {name:?} not found in the plugin configuration");
            return Err(Error::invalid(message));
        }
        Ok(())
    }

    /// The settings after an upgrade: the new defaults, and the user's values where the new config still takes them.
    pub(crate) fn upgraded(&self, old: &Config, new: &Config) -> Self {
        let defaults = Self::of(old).assignments(old);
        let mut settings = Self::of(new);
        for assignment in self.assignments(old).iter().filter(|one| !defaults.contains(one)) {
            if let Err(error) = settings.set(new, assignment) {
                tracing::warn!(%error, "the upgraded plugin loses a setting");
            }
        }
        settings
    }

    /// The arguments of [`Settings::set`] that lead to these settings.
    fn assignments(&self, config: &Config) -> Vec<String> {
        let env = self.env.iter().map(|line| line.replacen('=', ".value=", 1));
        let mounts = self.mounts.iter();
        let mounts =
            mounts.filter_map(|m| Some(format!("{}.source={}", m.name, m.source.as_ref()?)));
        let devices = self.devices.iter();
        let devices = devices.filter_map(|d| Some(format!("{}.path={}", d.name, d.path.as_ref()?)));
        let args = format!("{}.value={}", config.args.name, self.args.join(" "));
        env.chain(mounts).chain(devices).chain([args]).collect()
    }
}

/// Fails unless `field` is the one that can be set. It may be left out if the config lists only one.
fn check_field(name: &str, field: &str, settable: &[String], only: &str) -> Result<()> {
    let field = match (field, settable) {
        ("", [single]) => single.as_str(),
        ("", []) => return Err(Error::invalid(format!("{name:?} is not settable"))),
        ("", _) => {
            return Err(Error::invalid("multiple fields are settable, one must be specified"));
        }
        (field, _) => field,
    };
    if field == only && settable.iter().any(|listed| listed == field) {
        return Ok(());
    }
    Err(Error::invalid(format!("\"{name}.{field}\" is not settable")))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = r#"{
        "env": [{"name":"A","settable":["value"],"value":"1"}, {"name":"B","value":"2"}],
        "mounts": [{"name":"m","source":"/m","settable":["source"]}],
        "linux": {"devices": [{"name":"d","path":"/dev/a","settable":["path","name"]}]},
        "args": {"name":"args","settable":["value"]}}"#;

    #[test]
    fn sets_only_what_is_settable() {
        let config = Config::parse(CONFIG.as_bytes()).unwrap();
        let mut settings = Settings::of(&config);
        for (assignment, error) in [
            ("A=x=y", None),
            ("m=/n", None),
            ("d.path=/dev/b", None),
            ("args=a b", None),
            ("B=3", Some("\"B\" is not settable")),
            ("m.destination=/", Some("\"m.destination\" is not settable")),
            ("d=/dev/c", Some("multiple fields are settable, one must be specified")),
            ("C=1", Some("setting \"C\" not found in the plugin configuration")),
            ("=1", Some("invalid format, must be <name>[.<field>][=<value>]")),
        ] {
            let found = settings.set(&config, assignment).err().map(|e| e.to_string());
            assert_eq!(found.as_deref(), error, "{assignment}");
        }
        let all = ["A.value=x=y", "B.value=2", "m.source=/n", "d.path=/dev/b", "args.value=a b"];
        assert_eq!(settings.assignments(&config), all);
    }

    #[test]
    fn an_upgrade_keeps_the_users_values_and_takes_new_defaults() {
        let old = Config::parse(CONFIG.as_bytes()).unwrap();
        let new = CONFIG.replace("\"1\"", "\"5\"").replace("\"2\"", "\"6\"");
        let mut settings = Settings::of(&old);
        settings.set(&old, "A=mine").unwrap();
        let upgraded = settings.upgraded(&old, &Config::parse(new.as_bytes()).unwrap());
        assert_eq!(upgraded.env, ["A=mine", "B=6"]);
    }
}
