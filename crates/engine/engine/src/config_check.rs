//! Checks the engine's settings with the rules for a container's own.

use std::net::IpAddr;
use std::path::Component;

use bollard_stubs::models::{HostConfig, HostConfigLogConfig};
use swarm_base::error::{Error, Result};
use swarm_oci::spec::ulimits;

use crate::config::EngineConfig;
use crate::container::logs::log_config;
use crate::container::settings::security::Security;
use crate::defaults::ContainerDefaults;

impl EngineConfig {
    /// Rejects settings with which no container could start.
    pub fn check(&self) -> Result<()> {
        self.defaults.check()?;
        crate::container::settings::dns_settings::check(&HostConfig {
            dns_search: Some(self.dns_search.clone()),
            dns_options: Some(self.dns_options.clone()),
            ..Default::default()
        })?;
        if let Some(runtime) = self.default_runtime.as_deref()
            && !self.is_built_in(runtime)
            && !runtime.starts_with('/')
            && !self.runtimes.contains_key(runtime)
        {
            let message = format!("specified default runtime '{runtime}' does not exist");
            return Err(Error::invalid(message));
        }
        if let Some(wrong) = self.dns.iter().find(|server| server.parse::<IpAddr>().is_err()) {
            return Err(Error::invalid(format!("{wrong} is not an ip address")));
        }
        if self.cgroup_parent.components().any(|part| part == Component::ParentDir) {
            let parent = self.cgroup_parent.display();
            return Err(Error::invalid(format!(
                "the cgroup parent {parent} must not contain '..'"
            )));
        }
        let driver = self.log_defaults.driver();
        let log = HostConfigLogConfig {
            typ: Some(driver.to_owned()),
            config: Some(self.log_defaults.options.clone()),
        };
        if !swarm_log_drivers::LOG_DRIVERS.contains(&driver)
            && crate::plugin::is_installed(self, driver)
        {
            log_config::check_common(&log)
        } else {
            log_config::check(&log)
        }
    }
}

impl ContainerDefaults {
    /// Rejects defaults with which no container could start.
    fn check(&self) -> Result<()> {
        let mut host = HostConfig::default();
        self.fill_at_start(&mut host);
        Security::of(&host)?;
        ulimits::rlimits(&host).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;
    use std::path::PathBuf;

    use super::*;

    #[test]
    fn invalid_settings_are_rejected() {
        let refusal = |change: &dyn Fn(&mut EngineConfig)| {
            let directory = PathBuf::from("/nowhere");
            let mut engine = EngineConfig::new(directory.clone(), directory.clone(), directory);
            change(&mut engine);
            engine.check().err().map(|error| error.to_string())
        };
        let log = |key: &str, value: &str| {
            let options = HashMap::from([(key.to_owned(), value.to_owned())]);
            refusal(&|engine| engine.log_defaults.options.clone_from(&options))
        };
        assert_eq!(refusal(&|_| {}), None);
        assert_eq!(refusal(&|e| e.dns = vec!["1.1.1.1".into(), "fd00::1".into()]), None);
        assert_eq!(
            refusal(&|e| e.dns = vec!["1.1.1".into()]).as_deref(),
            Some("1.1.1 is not an ip address")
        );
        assert_eq!(
            refusal(&|e| e.default_runtime = Some("runsc".into())).as_deref(),
            Some("specified default runtime 'runsc' does not exist")
        );
        assert!(refusal(&|e| e.cgroup_parent = "../x".into()).is_some_and(|m| m.contains("../x")));
        assert_eq!(log("max-size", "1m"), None);
        assert!(log("max-sice", "1m").is_some_and(|m| m.contains("max-sice")));
        assert!(log("max-size", "banana").is_some_and(|m| m.contains("banana")));
    }
}
