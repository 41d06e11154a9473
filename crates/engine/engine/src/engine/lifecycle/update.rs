//! `docker update`: changes the limits and the restart policy of a container.
//!
//! The record changes first, then the cgroup. A marker in the bundle tells the next daemon to complete a change that was
//! interrupted. Mirrors moby's `UpdateContainer` and its messages.

use std::fs;

use bollard_stubs::models::{ContainerUpdateBody, HostConfig, RestartPolicyNameEnum};
use swarm_base::error::{Error, Result, io as io_error};
use swarm_blocking::aside;
use swarm_oci::spec::resources;

use crate::container::settings::effective::PIDS_LIMIT_LIFTED;
use crate::container::settings::{unsupported_limits, validate};
use crate::container::{Container, Status};
use crate::engine::Engine;

/// The marker's name.
const PENDING: &str = "limits-pending";

impl Engine {
    /// Applies the fields that are set, and returns Docker's warnings. After an error nothing has changed.
    pub async fn update(&self, reference: &str, body: ContainerUpdateBody) -> Result<Vec<String>> {
        let container = self.container(reference)?;
        let failed = |error: Error| {
            let message = format!("Cannot update container {}: {error}", container.id);
            Error::new(error.class(), message).with_source(error)
        };

        let _operation = container.begin_operation().await?;
        let record = container.record();
        if record.state.status == Status::Removing {
            return Err(failed(Error::conflict(
                "container is marked for removal and cannot be \"update\"",
            )));
        }

        validate::check_memory_minimum(body.memory.unwrap_or(0))?;
        let support = self.limit_support();
        let mut host = merge(&record.host, body, support.swap).map_err(failed)?;
        let warnings = unsupported_limits::discard(&mut host, &support)?;
        validate::check_limits(&host)?;

        if record.is_running() {
            aside(|| self.update_running(&container, &record.host, host)).map_err(failed)?;
        } else {
            container.update(true, |record| record.host = host).map_err(failed)?;
        }

        // The old policy may have scheduled a restart that the new one does not want.
        if record.state.status == Status::Restarting && !container.read(|r| restarts(&r.host)) {
            self.cancel_restart(&container);
        }
        container.publish(&self.inner.events, "update", &[]);
        Ok(warnings)
    }

    /// Completes an update during which the previous daemon was killed.
    pub(super) fn adopt_limits(&self, container: &Container) {
        let marker = container.bundle.join(PENDING);
        if marker.exists() {
            let host = container.read(|record| record.host.clone());
            if let Err(error) = self.apply_limits(container, &HostConfig::default(), &host) {
                tracing::error!(container.id = %container.id, %error, "completing an update failed");
            }
            let _ = fs::remove_file(marker);
        }
    }

    fn update_running(
        &self,
        container: &std::sync::Arc<Container>,
        before: &HostConfig,
        host: HostConfig,
    ) -> Result<()> {
        let marker = container.bundle.join(PENDING);
        fs::write(&marker, "").map_err(io_error(marker.display()))?;
        let updated = container.update(true, |record| record.host = host.clone()).and_then(|_| {
            self.apply_limits(container, before, &host).inspect_err(|_| {
                container.update_or_retry(true, |record| record.host = before.clone());
                if let Err(error) = self.apply_limits(container, &host, before) {
                    tracing::error!(container.id = %container.id, %error, "undoing an update failed");
                }
            })
        });
        let _ = fs::remove_file(marker);
        updated
    }

    fn apply_limits(
        &self,
        container: &Container,
        from: &HostConfig,
        to: &HostConfig,
    ) -> Result<()> {
        self.inner.machine.cgroups.grant_realtime(
            &container.cgroup,
            to,
            self.inner.machine.config.realtime,
        )?;
        let support = self.limit_support();
        // The record may be from a boot with more controllers.
        let mut from = from.clone();
        unsupported_limits::discard(&mut from, &support)?;
        let resources = resources::change(&from, to, &support)?;
        let limited = self.inner.machine.cgroups.limit(&container.cgroup, &resources);
        limited.map_err(io_error("error setting cgroup config"))
    }
}

fn restarts(host: &HostConfig) -> bool {
    let name = host.restart_policy.as_ref().and_then(|policy| policy.name);
    !matches!(name, None | Some(RestartPolicyNameEnum::EMPTY | RestartPolicyNameEnum::NO))
}

/// The settings after an update. Zero and empty values leave a setting as it is.
fn merge(before: &HostConfig, body: ContainerUpdateBody, limits_swap: bool) -> Result<HostConfig> {
    check_conflicts(before, &body, limits_swap)?;
    let mut host = before.clone();

    // The default limit of swap depends on the memory, so it is written down before the memory changes.
    for (own, given) in [
        (&mut host.cpu_shares, body.cpu_shares),
        (&mut host.nano_cpus, body.nano_cpus),
        (&mut host.cpu_period, body.cpu_period),
        (&mut host.cpu_quota, body.cpu_quota),
        (&mut host.cpu_realtime_period, body.cpu_realtime_period),
        (&mut host.cpu_realtime_runtime, body.cpu_realtime_runtime),
        (&mut host.memory_swap, swap(before)),
    ] {
        *own = given.filter(|value| *value != 0).or(*own);
    }
    for (own, given) in [
        (&mut host.memory, body.memory),
        (&mut host.memory_swap, body.memory_swap),
        (&mut host.memory_reservation, body.memory_reservation),
    ] {
        *own = given.filter(|value| *value != 0).or(*own);
    }
    if !limits_swap && host.memory_swap.is_some_and(|swap| swap > 0) {
        host.memory_swap = Some(-1);
    }

    host.cpuset_cpus = body.cpuset_cpus.filter(|set| !set.is_empty()).or(host.cpuset_cpus);
    host.cpuset_mems = body.cpuset_mems.filter(|set| !set.is_empty()).or(host.cpuset_mems);
    let pids_limit = body.pids_limit.map(|limit| if limit > 0 { limit } else { PIDS_LIMIT_LIFTED });
    host.pids_limit = pids_limit.or(host.pids_limit);

    host.blkio_weight = body.blkio_weight.filter(|weight| *weight != 0).or(host.blkio_weight);
    host.blkio_weight_device = body.blkio_weight_device.or(host.blkio_weight_device);
    host.blkio_device_read_bps = body.blkio_device_read_bps.or(host.blkio_device_read_bps);
    host.blkio_device_write_bps = body.blkio_device_write_bps.or(host.blkio_device_write_bps);
    host.blkio_device_read_iops = body.blkio_device_read_iops.or(host.blkio_device_read_iops);
    host.blkio_device_write_iops = body.blkio_device_write_iops.or(host.blkio_device_write_iops);

    let is_named = |name| !matches!(name, None | Some(RestartPolicyNameEnum::EMPTY));
    host.restart_policy =
        body.restart_policy.filter(|own| is_named(own.name)).or(host.restart_policy);
    if host.auto_remove == Some(true) && restarts(&host) {
        return Err(Error::conflict(
            "Restart policy cannot be updated because AutoRemove is enabled for the container",
        ));
    }
    Ok(host)
}

/// The limit of memory and swap together, which by default is twice that of memory.
fn swap(host: &HostConfig) -> Option<i64> {
    host.memory_swap.filter(|swap| *swap != 0).or(host.memory.map(|bytes| bytes.saturating_mul(2)))
}

fn check_conflicts(host: &HostConfig, body: &ContainerUpdateBody, limits_swap: bool) -> Result<()> {
    let is_set = |value: Option<i64>| value.unwrap_or(0) > 0;
    for (given, name, own, other) in [
        (body.nano_cpus, "Nano CPUs", host.cpu_period, "CPU Period"),
        (body.nano_cpus, "Nano CPUs", host.cpu_quota, "CPU Quota"),
        (body.cpu_period, "CPU Period", host.nano_cpus, "NanoCPUs"),
        (body.cpu_quota, "CPU Quota", host.nano_cpus, "NanoCPUs"),
    ] {
        if is_set(given) && is_set(own) {
            return Err(Error::conflict(format!(
                "Conflicting options: {name} cannot be updated as {other} has already been set"
            )));
        }
    }
    let swap = swap(host).unwrap_or(0);
    let keeps_swap = limits_swap && swap >= 0 && body.memory_swap.unwrap_or(0) == 0;
    if keeps_swap && body.memory.unwrap_or(0) > swap {
        return Err(Error::conflict(
            "Memory limit should be smaller than already set memoryswap limit, update the memoryswap at the same time",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn an_update_changes_only_what_it_names() {
        let always = json!({ "Name": "always" });
        for (before, body, expect) in [
            (
                json!({ "CpuShares": 2 }),
                json!({ "CpuShares": 0, "PidsLimit": 5 }),
                Ok(json!({ "CpuShares": 2, "PidsLimit": 5 })),
            ),
            (
                json!({ "Memory": 10 }),
                json!({ "Memory": 15 }),
                Ok(json!({ "Memory": 15, "MemorySwap": 20 })),
            ),
            (
                json!({ "MemorySwap": -1 }),
                json!({ "Memory": 15 }),
                Ok(json!({ "Memory": 15, "MemorySwap": -1 })),
            ),
            (
                json!({ "RestartPolicy": always }),
                json!({ "RestartPolicy": { "Name": "" } }),
                Ok(json!({ "RestartPolicy": always })),
            ),
            (
                json!({ "Memory": 10 }),
                json!({ "Memory": 21 }),
                Err("Memory limit should be smaller"),
            ),
            (
                json!({ "NanoCpus": 1 }),
                json!({ "CpuQuota": 2000 }),
                Err("CPU Quota cannot be updated"),
            ),
            (
                json!({ "AutoRemove": true }),
                json!({ "RestartPolicy": always }),
                Err("AutoRemove is enabled"),
            ),
        ] {
            let before = from_value(before).expect("settings");
            match (merge(&before, from_value(body.clone()).expect("a body"), true), expect) {
                (Ok(found), Ok(expect)) => assert_eq!(found, from_value(expect).expect("settings")),
                (Err(error), Err(part)) => assert!(error.to_string().contains(part), "{error}"),
                (found, _) => panic!("{body}: {found:?}"),
            }
        }
    }
}
