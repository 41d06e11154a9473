//! Fills in the defaults of options that are not set, as `docker inspect` shows them.

use bollard_stubs::models::{ContainerConfig, HostConfig, HostConfigCgroupnsModeEnum};
use swarm_oci::spec;

use crate::config::DOCKERS_RUNTIME;
use crate::machine::Machine;

/// The stored limit of processes after `docker update` has lifted it. Docker shows 0 then. Records may have 0 or -1 from
/// a container's creation, for which Docker shows no value.
pub(crate) const PIDS_LIMIT_LIFTED: i64 = i64::MIN;

/// The engine's defaults for its containers.
pub(crate) struct Defaults {
    /// Whether a container sees its own cgroup as the root.
    private_cgroup: bool,
    limits_swap: bool,
    runtime: Option<String>,
}

impl Defaults {
    pub(crate) fn of(machine: &Machine) -> Self {
        let config = machine.current_config();
        // A client may send these options to another engine, so the built-in runtime has the name that all of them know.
        let runtime = match config.default_runtime.as_deref() {
            Some(name) if !config.is_built_in(name) => Some(name),
            _ => Some(DOCKERS_RUNTIME).filter(|name| config.is_built_in(name)),
        };
        Self {
            runtime: runtime.map(str::to_owned),
            private_cgroup: machine.cgroups.is_unified(),
            limits_swap: machine.limit_support.swap,
        }
    }

    pub(crate) fn fill(&self, mut host: HostConfig) -> HostConfig {
        let privileged = spec::is_privileged(&host);
        if matches!(host.cgroupns_mode, None | Some(HostConfigCgroupnsModeEnum::EMPTY)) {
            host.cgroupns_mode = Some(if self.private_cgroup {
                HostConfigCgroupnsModeEnum::PRIVATE
            } else {
                HostConfigCgroupnsModeEnum::HOST
            });
        }
        if host.ipc_mode.as_deref().unwrap_or_default().is_empty() {
            host.ipc_mode = Some("private".to_owned());
        }
        if host.runtime.as_deref().unwrap_or_default().is_empty() {
            host.runtime.clone_from(&self.runtime);
        }
        if host.shm_size.unwrap_or(0) == 0 {
            host.shm_size = Some(spec::SHM_SIZE_BYTES);
        }
        if let Some(memory) = host.memory.filter(|memory| *memory > 0 && self.limits_swap)
            && host.memory_swap.unwrap_or(0) == 0
        {
            host.memory_swap = Some(memory.saturating_mul(2));
        }
        if !privileged {
            host.masked_paths = Some(spec::masked_paths(&host));
            host.readonly_paths = Some(spec::readonly_paths(&host));
        }
        // Docker disables the SELinux label of containers that share these namespaces with the host.
        let shares = |mode: &Option<String>| mode.as_deref() == Some("host");
        if privileged || shares(&host.ipc_mode) || shares(&host.pid_mode) {
            let options = host.security_opt.get_or_insert_default();
            if !options.iter().any(|option| option.starts_with("label")) {
                options.push("label=disable".to_owned());
            }
        }
        // Clients send these values for "no limit".
        host.memory_swappiness = host.memory_swappiness.filter(|swappiness| *swappiness >= 0);
        host.pids_limit = match host.pids_limit {
            Some(PIDS_LIMIT_LIFTED) => Some(0),
            other => other.filter(|limit| *limit > 0),
        };
        host
    }
}

/// Docker shows an empty list as absent.
pub(crate) fn without_empty_lists(mut config: ContainerConfig) -> ContainerConfig {
    config.env = config.env.filter(|env| !env.is_empty());
    config.volumes = config.volumes.filter(|volumes| !volumes.is_empty());
    config
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unset_options_show_their_defaults() {
        let defaults =
            Defaults { private_cgroup: true, limits_swap: true, runtime: Some("runc".to_owned()) };
        let sent = HostConfig {
            ipc_mode: Some(String::new()),
            memory: Some(5),
            memory_swappiness: Some(-1),
            pids_limit: Some(0),
            ..Default::default()
        };
        let shown = defaults.fill(sent.clone());
        assert_eq!(shown.ipc_mode.as_deref(), Some("private"));
        assert_eq!(shown.runtime.as_deref(), Some("runc"));
        assert_eq!(shown.cgroupns_mode, Some(HostConfigCgroupnsModeEnum::PRIVATE));
        assert_eq!((shown.memory_swap, shown.shm_size), (Some(10), Some(64 << 20)));
        assert_eq!((shown.memory_swappiness, shown.pids_limit), (None, None));
        assert!(shown.masked_paths.expect("paths").contains(&"/proc/kcore".to_owned()));
        assert!(shown.readonly_paths.expect("paths").contains(&"/proc/sys".to_owned()));

        let shown = defaults.fill(HostConfig { privileged: Some(true), ..sent });
        assert_eq!(shown.cgroupns_mode, Some(HostConfigCgroupnsModeEnum::PRIVATE));
        assert_eq!((shown.masked_paths, shown.readonly_paths), (None, None));
        assert_eq!(shown.security_opt, Some(vec!["label=disable".to_owned()]));
    }

    #[test]
    fn set_options_are_shown_unchanged() {
        let defaults =
            Defaults { private_cgroup: false, limits_swap: true, runtime: Some("runc".to_owned()) };
        let set = HostConfig {
            cgroupns_mode: Some(HostConfigCgroupnsModeEnum::PRIVATE),
            ipc_mode: Some("host".to_owned()),
            security_opt: Some(vec!["label=type:a".to_owned()]),
            runtime: Some("crun".to_owned()),
            shm_size: Some(1),
            memory: Some(5),
            memory_swap: Some(-1),
            memory_swappiness: Some(0),
            pids_limit: Some(7),
            masked_paths: Some(Vec::new()),
            readonly_paths: Some(vec!["/a".to_owned()]),
            ..Default::default()
        };
        assert_eq!(defaults.fill(set.clone()), set);
    }
}
