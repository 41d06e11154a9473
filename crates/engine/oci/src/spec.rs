//! The OCI runtime specification of a container, built from the API's configuration.
//!
//! No side effects: what must be looked up for a container (users, mounts, devices) comes in with [`SpecInput`]. Mirrors moby's
//! `daemon/oci_linux.go` and the defaults of its `oci` package.

mod block_io;
mod built;
pub mod capabilities;
pub mod devices;
mod input;
pub mod mounts;
pub mod process;
pub mod resources;
pub mod sysctls;
pub mod ulimits;
pub mod user;

use std::path::Path;
use std::sync::LazyLock;

use bollard_stubs::models::{HostConfig, HostConfigCgroupnsModeEnum};
use built::built;
pub use capabilities::is_privileged;
pub use input::{NetworkNamespace, SpecInput};
use mounts::DefaultMounts;
use oci_spec::runtime::{
    Linux, LinuxBuilder, LinuxNamespace, LinuxNamespaceBuilder, LinuxNamespaceType, RootBuilder,
    Spec, SpecBuilder,
};
use swarm_base::error::Result;

/// The default size of /dev/shm.
pub const SHM_SIZE_BYTES: i64 = 64 * 1024 * 1024;

/// Paths hidden from an unprivileged container (moby's `oci.DefaultSpec`).
const MASKED_PATHS: [&str; 10] = [
    "/proc/asound",
    "/proc/acpi",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/proc/sched_debug",
    "/proc/scsi",
];
/// Also hidden: the machine's firmware, and power counters that leak secrets through timing.
const MASKED_SYS_PATHS: [&str; 2] = ["/sys/firmware", "/sys/devices/virtual/powercap"];
const CPUS: &str = "/sys/devices/system/cpu";
/// Paths that an unprivileged container may not write.
const READONLY_PATHS: [&str; 5] =
    ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];

/// Builds the specification.
pub fn build(input: &SpecInput<'_>) -> Result<Spec> {
    let root = RootBuilder::default()
        .path(input.rootfs)
        .readonly(input.host.readonly_rootfs.unwrap_or(false))
        .build();
    let all_mounts = mounts::mounts(&DefaultMounts {
        shm_size_bytes: input.host.shm_size.filter(|s| *s > 0).unwrap_or(SHM_SIZE_BYTES),
        privileged: is_privileged(input.host),
        writable_cgroups: input.writable_cgroups,
        cgroup_views: input.cgroup_views,
        ipc_mode: input.host.ipc_mode.as_deref().unwrap_or_default(),
        user: input.mounts,
    })?;

    let builder = SpecBuilder::default()
        .version("1.0.2")
        .root(built(root)?)
        .mounts(all_mounts)
        .process(process::process(input)?)
        .linux(linux(input)?);
    let mut spec = built(builder.build())?;
    // The builder sets hooks by default, but Docker has none.
    spec.set_hooks(None);
    spec.set_hostname(input.config.hostname.clone().filter(|_| has_own_names(input.host)));
    Ok(spec)
}

fn has_own_names(host: &HostConfig) -> bool {
    host.uts_mode.as_deref() != Some("host")
}

fn linux(input: &SpecInput<'_>) -> Result<Linux> {
    let mut sysctls = sysctls::sysctls(input.host, &input.network, input.maps_all_groups);
    // runc 1.1 ignores the specification's own field for the domain.
    let domain = input.config.domainname.clone().filter(|name| !name.is_empty());
    if let Some(domain) = domain.filter(|_| has_own_names(input.host)) {
        sysctls.entry("kernel.domainname".to_owned()).or_insert(domain);
    }

    let mut builder = LinuxBuilder::default()
        .cgroups_path(input.cgroup.clone())
        .namespaces(namespaces(input)?)
        .resources(resources::resources(
            input.host,
            devices::rules(input.host, input.devices)?,
            &input.limit_support,
        )?)
        .devices(devices::nodes(input.devices)?)
        .sysctl(sysctls)
        .masked_paths(masked_paths(input.host))
        .readonly_paths(readonly_paths(input.host));
    if input.shared_root {
        builder = builder.rootfs_propagation("shared");
    }
    if let Some(seccomp) = &input.seccomp {
        builder = builder.seccomp(seccomp.clone());
    }
    built(builder.build())
}

/// Paths that are hidden from the container.
pub fn masked_paths(host: &HostConfig) -> Vec<String> {
    match &host.masked_paths {
        Some(paths) => paths.clone(),
        None if is_privileged(host) => Vec::new(),
        None => {
            static THERMAL: LazyLock<Vec<String>> =
                LazyLock::new(|| thermal_counters(Path::new(CPUS)));
            [strings(&MASKED_PATHS), strings(&MASKED_SYS_PATHS), THERMAL.clone()].concat()
        }
    }
}

/// The counters of the processors' thermal events, which tell what other containers do.
fn thermal_counters(cpus: &Path) -> Vec<String> {
    let cpus = cpus.read_dir().into_iter().flatten().flatten();
    let directories =
        cpus.map(|cpu| cpu.path().join("thermal_throttle")).filter(|path| path.is_dir());
    let mut paths: Vec<_> = directories.map(|path| path.display().to_string()).collect();
    paths.sort();
    paths
}

/// Paths that the container may not write.
pub fn readonly_paths(host: &HostConfig) -> Vec<String> {
    match &host.readonly_paths {
        Some(paths) => paths.clone(),
        None if is_privileged(host) => Vec::new(),
        None => strings(&READONLY_PATHS),
    }
}

fn namespaces(input: &SpecInput<'_>) -> Result<Vec<LinuxNamespace>> {
    use LinuxNamespaceType::{Cgroup, Ipc, Mount, Network, Pid, Uts};
    let mut all = vec![namespace(Mount, None)?];
    let host = input.host;
    for (kind, mode) in [(Uts, &host.uts_mode), (Ipc, &host.ipc_mode), (Pid, &host.pid_mode)] {
        if mode.as_deref() != Some("host") {
            all.push(namespace(kind, None)?);
        }
    }
    let cgroup_mode = host.cgroupns_mode.unwrap_or(HostConfigCgroupnsModeEnum::EMPTY);
    match cgroup_mode {
        HostConfigCgroupnsModeEnum::PRIVATE => all.push(namespace(Cgroup, None)?),
        HostConfigCgroupnsModeEnum::HOST => {}
        HostConfigCgroupnsModeEnum::EMPTY => {
            // This is Docker's default where only version 2 is mounted.
            if input.limit_support.is_unified {
                all.push(namespace(Cgroup, None)?);
            }
        }
    }
    match &input.network {
        NetworkNamespace::Host => {}
        NetworkNamespace::Fresh => all.push(namespace(Network, None)?),
        NetworkNamespace::Path(path) | NetworkNamespace::Shared(path) => {
            all.push(namespace(Network, Some(path))?)
        }
    }
    Ok(all)
}

fn namespace(kind: LinuxNamespaceType, path: Option<&Path>) -> Result<LinuxNamespace> {
    let builder = LinuxNamespaceBuilder::default().typ(kind);
    built(match path {
        Some(path) => builder.path(path).build(),
        None => builder.build(),
    })
}

fn strings(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_of_energy_and_heat_are_hidden() {
        let masked = masked_paths(&HostConfig::default());
        for path in ["/sys/devices/virtual/powercap", "/proc/interrupts"] {
            assert!(masked.iter().any(|it| it == path), "{path}");
        }
        assert!(masked.ends_with(&thermal_counters(Path::new(CPUS))));
        let cpus = tempfile::tempdir().expect("a directory");
        let counters = cpus.path().join("cpu0/thermal_throttle");
        for directory in [&counters, &cpus.path().join("cpu1")] {
            std::fs::create_dir_all(directory).expect("a directory");
        }
        assert_eq!(thermal_counters(cpus.path()), [counters.display().to_string()]);
    }
}
