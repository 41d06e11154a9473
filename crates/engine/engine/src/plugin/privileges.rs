//! What a plugin asks for beyond an ordinary container. The user grants it at `docker plugin install`.

use serde::{Deserialize, Serialize};
use swarm_base::error::{Error, Result};

use super::config::Config;

/// A permission that a plugin needs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Privilege {
    name: String,
    description: String,
    value: Vec<String>,
}

/// The privileges of a config, in Docker's order and words.
pub(crate) fn required(config: &Config) -> Vec<Privilege> {
    let mut all = Vec::new();
    let mut add = |name: &str, description: &str, value: &[String]| {
        let name = name.to_owned();
        let description = description.to_owned();
        all.extend((!value.is_empty()).then(|| Privilege {
            name,
            description,
            value: value.to_vec(),
        }));
    };
    let flag = |is_set: bool| Vec::from_iter(is_set.then(|| "true".to_owned()));
    let network = &config.network.kind;
    if !["", "null", "bridge"].contains(&network.as_str()) {
        add("network", "permissions to access a network", std::slice::from_ref(network));
    }
    add("host ipc namespace", "allow access to host ipc namespace", &flag(config.ipc_host));
    add("host pid namespace", "allow access to host pid namespace", &flag(config.pid_host));
    for mount in config.mounts.iter().flatten() {
        add("mount", "host path to mount", mount.source.as_slice());
    }
    let linux = &config.linux;
    for device in linux.devices.iter().flatten() {
        add("device", "host device to access", device.path.as_slice());
    }
    add("allow-all-devices", "allow 'rwm' access to all devices", &flag(linux.allow_all_devices));
    let capabilities = linux.capabilities.as_deref().unwrap_or_default();
    add("capabilities", "list of additional capabilities required", capabilities);
    all
}

/// Fails unless the user granted exactly what the config asks for. The plugin may have changed in the registry since
/// the user was asked.
pub(crate) fn check(config: &Config, granted: &[Privilege]) -> Result<()> {
    let sorted = |privileges: &[Privilege]| {
        let mut pairs: Vec<_> =
            privileges.iter().map(|one| (one.name.clone(), one.value.clone())).collect();
        pairs.iter_mut().for_each(|(_, values)| values.sort());
        pairs.sort();
        pairs
    };
    if sorted(&required(config)) == sorted(granted) {
        Ok(())
    } else {
        Err(Error::invalid("incorrect privileges"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_privilege_must_be_granted() {
        let config = br#"{"network":{"type":"host"},"pidhost":true,"mounts":[{"source":"/a"},{}],
            "linux":{"capabilities":["CAP_SYS_ADMIN"],"devices":[{"path":"/dev/fuse"}]}}"#;
        let config = Config::parse(config).unwrap();
        let mut granted = required(&config);
        let names: Vec<&str> = granted.iter().map(|one| one.name.as_str()).collect();
        assert_eq!(names, ["network", "host pid namespace", "mount", "device", "capabilities"]);
        granted.reverse();
        check(&config, &granted).unwrap();
        check(&config, &granted[1..]).unwrap_err();
        granted[2].value = vec!["/b".to_owned()];
        check(&config, &granted).unwrap_err();
    }
}
