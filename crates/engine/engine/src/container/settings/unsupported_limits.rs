//! Drops the limits that the kernel can't enforce, with Docker's warnings. Mirrors moby's
//! `verifyPlatformContainerResources`.

use bollard_stubs::models::HostConfig;
use swarm_base::error::{Error, Result};
use swarm_oci::cgroup::LimitSupport;

/// Removes the limits from `host`, and returns the warnings.
///
/// # Errors
/// As in Docker, `--cpus` is refused instead.
pub(crate) fn discard(host: &mut HostConfig, support: &LimitSupport) -> Result<Vec<String>> {
    let mut warnings = Vec::new();
    discard_memory(host, support, &mut warnings);
    if !support.pids && take_positive(&mut host.pids_limit) {
        warnings.push(missing("PIDs limit capabilities", "PIDs limit discarded."));
    }
    discard_cpu(host, support, &mut warnings)?;
    discard_block_io(host, support, &mut warnings);
    Ok(warnings)
}

fn discard_memory(host: &mut HostConfig, support: &LimitSupport, warnings: &mut Vec<String>) {
    if !support.memory && take_positive(&mut host.memory) {
        warnings.push(missing("memory limit capabilities", "Limitation discarded."));
        host.memory_swap = Some(-1);
    }
    let has_limit = host.memory.unwrap_or(0) > 0;
    if !support.swap && has_limit && host.memory_swap != Some(-1) {
        warnings.push(missing("swap limit capabilities", "Memory limited without swap."));
        host.memory_swap = Some(-1);
    }
    // Clients send -1 if the user has chosen no swappiness.
    if !support.memory_tuning && host.memory_swappiness.take().is_some_and(|value| value >= 0) {
        warnings.push(missing("memory swappiness capabilities", "Memory swappiness discarded."));
    }
    if !support.memory && take_positive(&mut host.memory_reservation) {
        warnings.push(missing("memory soft limit capabilities", "Limitation discarded."));
    }
    if !support.memory_tuning && host.oom_kill_disable.take() == Some(true) {
        let warning = "Your kernel does not support OomKillDisable. OomKillDisable discarded.";
        warnings.push(warning.to_owned());
    }
}

fn discard_cpu(
    host: &mut HostConfig,
    support: &LimitSupport,
    warnings: &mut Vec<String>,
) -> Result<()> {
    if !support.cpu_quota && host.nano_cpus.unwrap_or(0) > 0 {
        return Err(Error::invalid(
            "NanoCPUs can not be set, as your kernel does not support CPU CFS scheduler or the cgroup is not mounted",
        ));
    }
    if !support.cpu_shares && take_positive(&mut host.cpu_shares) {
        warnings.push(missing("CPU shares", "Shares discarded."));
    }
    if !support.cpu_quota {
        let settings = [host.cpu_period.take(), host.cpu_quota.take()];
        if settings.into_iter().flatten().any(|value| value != 0) {
            let warning =
                "Your kernel does not support CPU CFS scheduler. CPU period/quota discarded.";
            warnings.push(warning.to_owned());
        }
    }
    if !support.cpuset {
        let sets = [host.cpuset_cpus.take(), host.cpuset_mems.take()];
        if sets.into_iter().flatten().any(|set| !set.is_empty()) {
            warnings.push(missing("cpuset", "Cpuset discarded."));
        }
    }
    Ok(())
}

fn discard_block_io(host: &mut HostConfig, support: &LimitSupport, warnings: &mut Vec<String>) {
    if !support.io_weight && host.blkio_weight.unwrap_or(0) > 0 {
        host.blkio_weight = Some(0);
        warnings.push(missing("Block I/O weight", "Weight discarded."));
    }
    if !support.io_device_weight && clear(&mut host.blkio_weight_device) {
        warnings.push(missing("Block I/O weight_device", "Weight-device discarded."));
    }
    for (devices, feature, limit) in [
        (&mut host.blkio_device_read_bps, "BPS Block I/O read limit", "BPS read"),
        (&mut host.blkio_device_write_bps, "BPS Block I/O write limit", "BPS write"),
        (&mut host.blkio_device_read_iops, "IOPS Block read limit", "IOPS read"),
        (&mut host.blkio_device_write_iops, "IOPS Block write limit", "IOPS write"),
    ] {
        if !support.io_rates && clear(devices) {
            warnings.push(missing(feature, &format!("Block I/O {limit} limit discarded.")));
        }
    }
}

/// Resets a limit to 0. Returns whether it was set.
fn take_positive(limit: &mut Option<i64>) -> bool {
    limit.as_mut().is_some_and(|limit| std::mem::take(limit) > 0)
}

/// Empties a list. Returns whether it had entries.
fn clear<T>(list: &mut Option<Vec<T>>) -> bool {
    list.as_mut().is_some_and(|list| !std::mem::take(list).is_empty())
}

fn missing(feature: &str, consequence: &str) -> String {
    format!("Your kernel does not support {feature} or the cgroup is not mounted. {consequence}")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    #[track_caller]
    fn check(support: LimitSupport, before: Value, after: Value, endings: &[&str]) {
        let mut host = from_value(before).expect("settings");
        let warnings = discard(&mut host, &support).expect("no refusal");
        assert_eq!(host, from_value(after).expect("settings"));
        assert_eq!(warnings.len(), endings.len(), "{warnings:?}");
        for (warning, ending) in warnings.iter().zip(endings) {
            assert!(warning.ends_with(ending), "{warning}");
        }
    }

    #[test]
    fn limits_without_a_controller_are_dropped() {
        check(
            LimitSupport::default(),
            json!({ "Memory": 8, "MemoryReservation": 7, "PidsLimit": 5, "CpuQuota": 2000, "CpusetCpus": "0" }),
            json!({ "Memory": 0, "MemorySwap": -1, "MemoryReservation": 0, "PidsLimit": 0 }),
            &[
                "memory limit capabilities or the cgroup is not mounted. Limitation discarded.",
                "soft limit capabilities or the cgroup is not mounted. Limitation discarded.",
                "PIDs limit discarded.",
                "CPU period/quota discarded.",
                "Cpuset discarded.",
            ],
        );
        let mut host = HostConfig { nano_cpus: Some(1), ..HostConfig::default() };
        assert!(discard(&mut host, &LimitSupport::default()).is_err());
    }

    #[test]
    fn version_2_limits_memory_without_its_tuning() {
        let support = LimitSupport { memory: true, swap: true, ..LimitSupport::default() };
        check(
            support,
            json!({ "Memory": 8, "MemorySwappiness": 0, "OomKillDisable": true }),
            json!({ "Memory": 8 }),
            &["Memory swappiness discarded.", "OomKillDisable discarded."],
        );
        check(support, json!({ "MemorySwappiness": -1, "OomKillDisable": false }), json!({}), &[]);
        check(
            LimitSupport { swap: false, ..support },
            json!({ "Memory": 8 }),
            json!({ "Memory": 8, "MemorySwap": -1 }),
            &["Memory limited without swap."],
        );
    }
}
