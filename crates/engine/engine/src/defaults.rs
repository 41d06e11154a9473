//! What the daemon's flags give to containers that do not ask for something else.

use bollard_stubs::models::{HostConfig, HostConfigCgroupnsModeEnum, ResourcesUlimits};

/// Defaults of options of `docker run`.
#[derive(Debug, Clone, Default)]
pub struct ContainerDefaults {
    /// `--ulimit`.
    pub ulimits: Vec<ResourcesUlimits>,
    /// `--shm-size`, in bytes.
    pub shm_size: Option<i64>,
    /// `--ipc`: `private` or `shareable`.
    pub ipc_mode: Option<String>,
    /// `--cgroupns`.
    pub cgroupns_mode: Option<HostConfigCgroupnsModeEnum>,
    /// `--stop-timeout`, in seconds.
    pub stop_timeout: Option<i64>,
    /// `--init`.
    pub init: bool,
    /// `--security-opt no-new-privileges`.
    pub no_new_privileges: bool,
    /// The JSON of a seccomp profile, or `unconfined`.
    pub seccomp_profile: Option<String>,
}

impl ContainerDefaults {
    /// Fills in the defaults that a container keeps from its creation on. With cgroups of version 1, a privileged container
    /// stays in the host's cgroup namespace.
    pub(crate) fn fill_at_create(&self, host: &mut HostConfig, has_cgroup_v2: bool) {
        if host.shm_size.unwrap_or(0) == 0 {
            host.shm_size = self.shm_size.or(host.shm_size);
        }
        if host.ipc_mode.as_deref().unwrap_or_default().is_empty() {
            host.ipc_mode.clone_from(&self.ipc_mode);
        }
        let has_mode =
            !matches!(host.cgroupns_mode, None | Some(HostConfigCgroupnsModeEnum::EMPTY));
        if !has_mode && (has_cgroup_v2 || host.privileged != Some(true)) {
            host.cgroupns_mode = self.cgroupns_mode;
        }
    }

    /// Fills in the defaults that apply to each run, so that they also reach older containers.
    pub(crate) fn fill_at_start(&self, host: &mut HostConfig) {
        self.fill_ulimits(host);
        // An init must be the first process of its namespace.
        if self.init && host.pid_mode.as_deref().unwrap_or_default().is_empty() {
            host.init.get_or_insert(true);
        }
        // The container's own options come later, and so they win.
        let profile = self.seccomp_profile.as_ref().filter(|_| host.privileged != Some(true));
        let seccomp = profile.map(|profile| format!("seccomp={profile}"));
        let options = seccomp
            .into_iter()
            .chain(self.no_new_privileges.then(|| "no-new-privileges".to_owned()));
        host.security_opt =
            Some(options.chain(host.security_opt.take().into_iter().flatten()).collect());
    }

    pub(crate) fn fill_ulimits(&self, host: &mut HostConfig) {
        for limit in &self.ulimits {
            let own = host.ulimits.get_or_insert_default();
            if own.iter().all(|own| own.name != limit.name) {
                own.push(limit.clone());
            }
        }
    }
}
