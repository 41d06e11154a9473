//! dockerd's flags that set defaults for containers.

use std::net::IpAddr;
use std::path::PathBuf;

use anyhow::Context as _;
use bollard_stubs::models::{HostConfigCgroupnsModeEnum, ResourcesUlimits};
use clap::Args;
use swarm_engine::{ContainerDefaults, EngineConfig};
use swarm_oci::cgroup::Realtime;

use super::boolean;

#[derive(Debug, Clone, Args)]
pub(crate) struct ContainerFlags {
    /// Default ulimits for containers (name=soft[:hard])
    #[arg(long = "default-ulimit", value_name = "ulimit", value_parser = ulimit)]
    ulimits: Vec<ResourcesUlimits>,
    /// Default shm size for containers
    #[arg(long, value_name = "bytes", value_parser = size)]
    default_shm_size: Option<i64>,
    /// Default mode for containers ipc
    #[arg(long, value_name = "string", value_parser = ["private", "shareable"])]
    default_ipc_mode: Option<String>,
    /// Default mode for containers cgroup namespace
    #[arg(long, value_name = "string", value_parser = ["host", "private"])]
    default_cgroupns_mode: Option<String>,
    /// Default seconds between the stop signal and SIGKILL
    #[arg(long, value_name = "int")]
    default_stop_timeout: Option<u32>,
    /// Run an init in containers to forward signals and reap processes
    #[arg(long, value_name = "bool", default_value_t = false, action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = boolean)]
    init: bool,
    /// Set no-new-privileges by default for containers
    #[arg(long, value_name = "bool", default_value_t = false, action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = boolean)]
    no_new_privileges: bool,
    /// Path to the default seccomp profile, or "unconfined"
    #[arg(long, value_name = "path")]
    seccomp_profile: Option<String>,
    /// Give containers SELinux labels
    #[arg(long, value_name = "bool", default_value_t = false, action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = boolean)]
    selinux_enabled: bool,
    /// Limit the CPU real-time period in microseconds for the parent cgroup of all containers
    #[arg(long, value_name = "int", default_value_t = 0)]
    cpu_rt_period: i64,
    /// Limit the CPU real-time runtime in microseconds for the parent cgroup of all containers
    #[arg(long, value_name = "int", default_value_t = 0, allow_negative_numbers = true)]
    cpu_rt_runtime: i64,
    /// CDI specification directories [default: /etc/cdi, /var/run/cdi]
    #[arg(long = "cdi-spec-dir", value_name = "list")]
    cdi_spec_dirs: Vec<String>,
    /// DNS search domains to use
    #[arg(long, value_name = "list")]
    dns_search: Vec<String>,
    /// DNS options to use
    #[arg(long = "dns-opt", value_name = "list")]
    dns_options: Vec<String>,
    /// The host's resolv.conf
    #[arg(long, value_name = "path", default_value = "/etc/resolv.conf")]
    resolv_conf: PathBuf,
    /// An address that "host-gateway" in --add-host stands for
    #[arg(long, value_name = "ip")]
    host_gateway_ip: Vec<IpAddr>,
}

impl ContainerFlags {
    /// Copies the settings into the engine's. This reads the seccomp profile.
    pub(crate) fn apply(&self, config: &mut EngineConfig) -> anyhow::Result<()> {
        let seccomp_profile = match self.seccomp_profile.as_deref() {
            None | Some("" | "builtin") => None,
            Some(name @ "unconfined") => Some(name.to_owned()),
            Some(path) => Some(
                swarm_base::read_text(path)
                    .with_context(|| format!("opening seccomp profile ({path}) failed"))?,
            ),
        };
        config.defaults = ContainerDefaults {
            // The last limit of a name wins.
            ulimits: self.ulimits.iter().rev().cloned().collect(),
            shm_size: self.default_shm_size,
            ipc_mode: self.default_ipc_mode.clone(),
            cgroupns_mode: self
                .default_cgroupns_mode
                .as_deref()
                .and_then(|mode| mode.parse::<HostConfigCgroupnsModeEnum>().ok()),
            stop_timeout: self.default_stop_timeout.map(i64::from),
            init: self.init,
            no_new_privileges: self.no_new_privileges,
            seccomp_profile,
        };
        config.realtime = Realtime { period: self.cpu_rt_period, runtime: self.cpu_rt_runtime };
        config.selinux = self.selinux_enabled && has_selinux();
        if !self.cdi_spec_dirs.is_empty() {
            config.cdi_spec_dirs = self
                .cdi_spec_dirs
                .iter()
                .filter(|path| !path.is_empty())
                .map(PathBuf::from)
                .collect();
        }
        config.dns_search.clone_from(&self.dns_search);
        config.dns_options.clone_from(&self.dns_options);
        config.resolv_conf.clone_from(&self.resolv_conf);
        config.host_gateways.clone_from(&self.host_gateway_ip);
        Ok(())
    }

    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        let selinux = (self.selinux_enabled && !has_selinux())
            .then_some("selinux-enabled has no effect: the kernel has no SELinux");
        let realtime = ((self.cpu_rt_period, self.cpu_rt_runtime) != (0, 0)
            && !Realtime::is_supported())
        .then_some(
            "cpu-rt-period and cpu-rt-runtime have no effect: the kernel's cgroups lack them",
        );
        [selinux, realtime].into_iter().flatten().map(str::to_owned)
    }
}

/// Whether the kernel has SELinux and a policy. This looks at the mounts, since the policy may hide the files in them.
fn has_selinux() -> bool {
    let mounts = swarm_base::mount_table::read().unwrap_or_default();
    mounts.iter().any(|mount| mount.file_system == "selinuxfs")
}

fn size(text: &str) -> Result<i64, &'static str> {
    swarm_docker_values::parse_size(text)
        .and_then(|size| size.try_into().ok())
        .ok_or("expected a size such as 64M")
}

fn ulimit(text: &str) -> Result<ResourcesUlimits, &'static str> {
    swarm_build_api::ulimit(text).ok_or("expected name=soft[:hard]")
}
