//! Translates a specification's resources into the files of a cgroup, as runc does.

use std::io;
use std::path::Path;

use oci_spec::runtime::{LinuxCpu, LinuxMemory, LinuxResources};

use super::{CgroupLayout, block_io, write};

const MEMORY_LIMIT: &str = "memory.limit_in_bytes";
const MEMORY_AND_SWAP_LIMIT: &str = "memory.memsw.limit_in_bytes";

/// Files and what to write to them, in this order. A file's name begins with that of its controller.
pub(super) type Lines = Vec<(&'static str, String)>;

impl CgroupLayout {
    /// Sets the limits of a cgroup that exists. Those that `resources` lacks stay as they are.
    ///
    /// Version 2 has no files for the device rules: see [`CgroupLayout::device_program_target`].
    pub fn limit(&self, cgroup: &Path, resources: &LinuxResources) -> io::Result<()> {
        let path = |file: &str| Some(self.directory(file.split('.').next()?, cgroup)?.join(file));
        let is_v1 = |controller: &str| self.v1(controller).is_some() || self.unified().is_none();
        let exists = |file: &str| path(file).is_some_and(|path| path.exists());
        for (file, line) in lines(resources, is_v1, exists) {
            let path =
                path(file).ok_or_else(|| io::Error::other(format!("no cgroup has {file}")))?;
            write(&path, &line).map_err(|error| match (file, error.kind()) {
                (MEMORY_LIMIT | MEMORY_AND_SWAP_LIMIT, io::ErrorKind::ResourceBusy) => {
                    let why = "the container uses more";
                    io::Error::other(format!("unable to set memory limit to {line}: {why}"))
                }
                _ => error,
            })?;
        }
        Ok(())
    }
}

fn lines(
    resources: &LinuxResources,
    is_v1: impl Fn(&str) -> bool,
    exists: impl Fn(&str) -> bool,
) -> Lines {
    let mut lines = Lines::new();
    if let Some(memory) = resources.memory() {
        lines.extend(if is_v1("memory") { memory_v1(memory) } else { memory_v2(memory) });
    }
    if let Some(cpu) = resources.cpu() {
        lines.extend(if is_v1("cpu") { cpu_v1(cpu) } else { cpu_v2(cpu) });
        lines.extend(given([
            ("cpuset.cpus", cpu.cpus().clone()),
            ("cpuset.mems", cpu.mems().clone()),
        ]));
    }
    if let Some(pids) = resources.pids() {
        lines.push(("pids.max", or_max(pids.limit())));
    }
    match resources.block_io() {
        Some(limits) if is_v1("blkio") => lines.extend(block_io::lines_v1(limits, exists)),
        Some(limits) => lines.extend(block_io::lines_v2(limits, exists)),
        None => {}
    }
    for rule in resources.devices().iter().flatten().filter(|_| is_v1("devices")) {
        lines.push((if rule.allow() { "devices.allow" } else { "devices.deny" }, rule.to_string()));
    }
    lines
}

fn memory_v1(memory: &LinuxMemory) -> Lines {
    given([
        // The limit that includes swap must at no time be the lower one.
        (MEMORY_AND_SWAP_LIMIT, text(memory.swap().and(Some(-1)))),
        (MEMORY_LIMIT, text(memory.limit())),
        (MEMORY_AND_SWAP_LIMIT, text(memory.swap())),
        ("memory.soft_limit_in_bytes", text(memory.reservation())),
        ("memory.swappiness", text(memory.swappiness())),
        ("memory.oom_control", text(memory.disable_oom_killer().map(u8::from))),
    ])
}

fn memory_v2(memory: &LinuxMemory) -> Lines {
    // A specification's swap includes the memory.
    let swap_alone =
        |(total, limit): (i64, i64)| if total < 0 { total } else { (total - limit).max(0) };
    given([
        ("memory.swap.max", memory.swap().zip(memory.limit()).map(swap_alone).map(or_max)),
        ("memory.max", memory.limit().map(or_max)),
        ("memory.low", memory.reservation().map(or_max)),
    ])
}

fn cpu_v1(cpu: &LinuxCpu) -> Lines {
    given([
        ("cpu.shares", text(cpu.shares())),
        ("cpu.cfs_period_us", text(cpu.period())),
        ("cpu.cfs_quota_us", text(cpu.quota())),
        ("cpu.rt_period_us", text(cpu.realtime_period())),
        ("cpu.rt_runtime_us", text(cpu.realtime_runtime())),
    ])
}

fn cpu_v2(cpu: &LinuxCpu) -> Lines {
    let bandwidth = match cpu.period() {
        Some(period) => Some(format!("{} {period}", or_max(cpu.quota().unwrap_or(-1)))),
        None => cpu.quota().map(or_max),
    };
    given([("cpu.weight", text(cpu.shares().map(weight))), ("cpu.max", bandwidth)])
}

/// The weight of version 2 for shares of version 1. As in runc and crun, its logarithm follows a parabola through the two
/// scales' minimums (2 and 1), defaults (1,024 and 100) and maximums (262,144 and 10,000).
fn weight(shares: u64) -> f64 {
    let bits = (shares.clamp(2, 262_144) as f64).log2();
    10_f64.powf((bits - 1.0) * (bits + 126.0) / 612.0).ceil()
}

/// The lines of the files that have a value.
fn given<const N: usize>(values: [(&'static str, Option<String>); N]) -> Lines {
    values.into_iter().filter_map(|(file, value)| Some((file, value?))).collect()
}

fn text(value: Option<impl ToString>) -> Option<String> {
    value.map(|value| value.to_string())
}

fn or_max(limit: i64) -> String {
    if limit < 0 { "max".to_owned() } else { limit.to_string() }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn written(resources: &Value, is_v1: bool) -> String {
        let resources = serde_json::from_value(resources.clone()).expect("resources");
        let lines = lines(&resources, |_| is_v1, |_| false).into_iter();
        lines.map(|(file, line)| format!("{file}={line}")).collect::<Vec<_>>().join("; ")
    }

    #[test]
    fn each_version_gets_its_own_files() {
        let rate = json!([{ "major": 8, "minor": 0, "rate": 0 }]);
        for (resources, v1, v2) in [
            (json!({ "memory": {}, "cpu": {} }), "", ""),
            (json!({ "memory": { "limit": -1 } }), "memory.limit_in_bytes=-1", "memory.max=max"),
            (json!({ "cpu": { "period": 5000 } }), "cpu.cfs_period_us=5000", "cpu.max=max 5000"),
            (json!({ "cpu": { "quota": -1 } }), "cpu.cfs_quota_us=-1", "cpu.max=max"),
            (json!({ "cpu": { "shares": 512 } }), "cpu.shares=512", "cpu.weight=59"),
            (json!({ "pids": { "limit": -1 } }), "pids.max=max", "pids.max=max"),
            (
                json!({ "devices": [{ "allow": false, "access": "rwm" }] }),
                "devices.deny=a *:* rwm",
                "",
            ),
            (
                json!({ "blockIO": { "weight": 10, "throttleReadBpsDevice": rate } }),
                "blkio.bfq.weight=10; blkio.throttle.read_bps_device=8:0 0",
                "io.weight=1; io.max=8:0 rbps=max",
            ),
        ] {
            assert_eq!(written(&resources, true), v1);
            assert_eq!(written(&resources, false), v2);
        }
    }

    #[test]
    fn device_rules_that_nothing_can_enforce_are_an_error() {
        let resources =
            serde_json::from_value(json!({ "devices": [{ "allow": false }] })).expect("resources");
        let error =
            CgroupLayout::default().limit(Path::new("/c"), &resources).expect_err("a refusal");
        assert_eq!(error.to_string(), "no cgroup has devices.deny");
    }

    #[test]
    fn swap_excludes_memory_in_version_2() {
        for (total, swap) in [(8, "0"), (20, "12"), (-1, "max")] {
            let written = written(&json!({ "memory": { "limit": 8, "swap": total } }), false);
            assert_eq!(written, format!("memory.swap.max={swap}; memory.max=8"));
        }
    }

    #[test]
    fn the_ends_and_the_default_of_shares_are_those_of_weights() {
        assert_eq!([1, 2, 1024, 262_144, u64::MAX].map(weight), [1.0, 1.0, 100.0, 1e4, 1e4]);
    }
}
