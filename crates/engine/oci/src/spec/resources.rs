//! cgroup limits and device rules of a container, from the API's `HostConfig`.
//!
//! Mirrors moby's `daemon/oci_linux.go` and the default device rules of its `oci` package.

use bollard_stubs::models::HostConfig;
use oci_spec::runtime::{
    LinuxCpu, LinuxCpuBuilder, LinuxDeviceCgroup, LinuxDeviceCgroupBuilder, LinuxDeviceType,
    LinuxMemory, LinuxMemoryBuilder, LinuxPidsBuilder, LinuxResources, LinuxResourcesBuilder,
};
use swarm_base::error::Result;

use super::block_io;
use super::built::built;
use crate::cgroup::LimitSupport;

/// The CPU scheduling period in microseconds if only a quota is given (as in moby).
const CPU_PERIOD_MICROSECONDS: u64 = 100_000;
const NANO_CPUS_PER_CPU: i64 = 1_000_000_000;

/// All resources of the container's cgroup.
pub(super) fn resources(
    host: &HostConfig,
    devices: Vec<LinuxDeviceCgroup>,
    support: &LimitSupport,
) -> Result<LinuxResources> {
    let mut builder = LinuxResourcesBuilder::default().devices(devices).cpu(cpu(host)?);
    if support.memory {
        builder = builder.memory(memory(host, support.swap)?);
    }
    if let Some(limit) = host.pids_limit.filter(|limit| *limit > 0) {
        builder = builder.pids(built(LinuxPidsBuilder::default().limit(limit).build())?);
    }
    if let Some(limits) = block_io::limits(host, host)? {
        builder = builder.block_io(limits);
    }
    built(builder.build())
}

/// What turns a cgroup with the limits of `from` into one with those of `to`.
pub fn change(
    from: &HostConfig,
    to: &HostConfig,
    support: &LimitSupport,
) -> Result<LinuxResources> {
    /// The kernel's default weight.
    const CPU_SHARES: u64 = 1024;
    let mut changed = resources(to, Vec::new(), support)?;
    changed.set_devices(None).set_block_io(block_io::limits(from, to)?);

    // A limit that is left out would stay as it is, so one that is lifted needs an explicit value.
    let is_lifted = |of: fn(&HostConfig) -> Option<i64>| {
        positive(of(from)).is_some() && positive(of(to)).is_none()
    };
    if is_lifted(|host| host.pids_limit) {
        changed.set_pids(Some(built(LinuxPidsBuilder::default().limit(-1).build())?));
    }
    if is_lifted(|host| host.memory) {
        let unlimited = LinuxMemoryBuilder::default().limit(-1);
        let unlimited = if support.swap { unlimited.swap(-1) } else { unlimited };
        changed.set_memory(Some(built(unlimited.build())?));
    }

    let mut cpu = cpu(to)?;
    if is_lifted(|host| host.nano_cpus.max(host.cpu_quota)) {
        cpu.set_quota(Some(-1));
    }
    if is_lifted(|host| host.nano_cpus.max(host.cpu_period)) {
        cpu.set_period(Some(CPU_PERIOD_MICROSECONDS));
    }
    if is_lifted(|host| host.cpu_shares) {
        cpu.set_shares(Some(CPU_SHARES));
    }
    changed.set_cpu(Some(cpu));
    Ok(changed)
}

fn memory(host: &HostConfig, limits_swap: bool) -> Result<LinuxMemory> {
    let mut builder = LinuxMemoryBuilder::default();
    let limit = positive(host.memory);
    if let Some(limit) = limit {
        builder = builder.limit(limit);
    }
    if let Some(reservation) = positive(host.memory_reservation) {
        builder = builder.reservation(reservation);
    }
    // By default, Docker gives a container with limited memory the same amount of swap.
    if let Some(limit) = limit.filter(|_| limits_swap) {
        let chosen = host.memory_swap.filter(|swap| *swap != 0);
        builder = builder.swap(chosen.unwrap_or(limit.saturating_mul(2)));
    }
    if let Some(swappiness) = host.memory_swappiness.and_then(|s| u64::try_from(s).ok()) {
        builder = builder.swappiness(swappiness);
    }
    if host.oom_kill_disable == Some(true) {
        builder = builder.disable_oom_killer(true);
    }
    built(builder.build())
}

fn cpu(host: &HostConfig) -> Result<LinuxCpu> {
    let mut builder = LinuxCpuBuilder::default();
    if let Some(shares) = positive(host.cpu_shares).and_then(|s| u64::try_from(s).ok()) {
        builder = builder.shares(shares);
    }

    if let Some(nano) = positive(host.nano_cpus) {
        let period = i64::try_from(CPU_PERIOD_MICROSECONDS).unwrap_or(i64::MAX);
        builder = builder.period(CPU_PERIOD_MICROSECONDS);
        builder = builder.quota(nano.saturating_mul(period) / NANO_CPUS_PER_CPU);
    } else {
        if let Some(period) = positive(host.cpu_period).and_then(|p| u64::try_from(p).ok()) {
            builder = builder.period(period);
        }
        if let Some(quota) = host.cpu_quota.filter(|quota| *quota != 0) {
            builder = builder.quota(quota);
        }
    }

    if let Some(period) = positive(host.cpu_realtime_period) {
        builder = builder.realtime_period(period.unsigned_abs());
    }
    if let Some(runtime) = host.cpu_realtime_runtime.filter(|runtime| *runtime != 0) {
        builder = builder.realtime_runtime(runtime);
    }

    if let Some(cpus) = host.cpuset_cpus.as_deref().filter(|text| !text.is_empty()) {
        builder = builder.cpus(cpus);
    }
    if let Some(mems) = host.cpuset_mems.as_deref().filter(|text| !text.is_empty()) {
        builder = builder.mems(mems);
    }
    built(builder.build())
}

/// The device rules of an unprivileged container: it may create any node, but use only harmless devices.
pub(super) fn default_device_rules() -> Result<Vec<LinuxDeviceCgroup>> {
    use LinuxDeviceType::{B, C};
    let mut rules = vec![rule(false, None, None, None, "rwm")?];
    rules.push(rule(true, Some(C), None, None, "m")?);
    rules.push(rule(true, Some(B), None, None, "m")?);
    let devices = [
        (1, Some(3)),
        (1, Some(5)),
        (1, Some(7)),
        (1, Some(8)),
        (1, Some(9)),
        (5, Some(0)),
        (5, Some(1)),
        (5, Some(2)),
        // As in runc, a container may create `/dev/net/tun`. Using it takes CAP_NET_ADMIN.
        (10, Some(200)),
        (136, None),
    ];
    for (major, minor) in devices {
        rules.push(rule(true, Some(C), Some(major), minor, "rwm")?);
    }
    Ok(rules)
}

/// One rule of the device cgroup.
pub(super) fn rule(
    allow: bool,
    kind: Option<LinuxDeviceType>,
    major: Option<i64>,
    minor: Option<i64>,
    access: &str,
) -> Result<LinuxDeviceCgroup> {
    let mut builder = LinuxDeviceCgroupBuilder::default().allow(allow).access(access);
    if let Some(kind) = kind {
        builder = builder.typ(kind);
    }
    if let Some(major) = major {
        builder = builder.major(major);
    }
    if let Some(minor) = minor {
        builder = builder.minor(minor);
    }
    built(builder.build())
}

fn positive(value: Option<i64>) -> Option<i64> {
    value.filter(|value| *value > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn swap_is_as_large_as_memory_by_default() {
        let support =
            LimitSupport { is_unified: true, memory: true, swap: true, ..LimitSupport::default() };
        for (memory, swap, total) in [(8, 8, Some(8)), (8, 0, Some(16)), (0, -1, None)] {
            let host =
                HostConfig { memory: Some(memory), memory_swap: Some(swap), ..Default::default() };
            let set = resources(&host, Vec::new(), &support).expect("valid");
            assert_eq!(set.memory().expect("has memory").swap(), total);
        }
    }

    #[test]
    fn undoing_a_change_restores_the_default_period() {
        let set =
            HostConfig { cpu_period: Some(5000), cpu_quota: Some(2000), ..Default::default() };
        let undone = change(&set, &HostConfig::default(), &LimitSupport::default()).expect("valid");
        let cpu = undone.cpu().as_ref().expect("has a processor");
        assert_eq!((cpu.period(), cpu.quota()), (Some(CPU_PERIOD_MICROSECONDS), Some(-1)));
    }
}
