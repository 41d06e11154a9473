//! Which limits this machine's cgroups can enforce. Mirrors moby's package `sysinfo`.

use std::fs;
use std::path::Path;

use super::{CgroupLayout, Hierarchy};

/// The limits that the kernel can enforce. A controller may be missing from the kernel, or disabled at boot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LimitSupport {
    /// Whether only version 2 of cgroups is mounted.
    pub is_unified: bool,
    /// `--memory` and `--memory-reservation`.
    pub memory: bool,
    /// `--memory-swap`.
    pub swap: bool,
    /// `--memory-swappiness` and `--oom-kill-disable`, which version 2 lacks.
    pub memory_tuning: bool,
    /// `--pids-limit`.
    pub pids: bool,
    /// `--cpu-shares`.
    pub cpu_shares: bool,
    /// `--cpus`, `--cpu-quota` and `--cpu-period`.
    pub cpu_quota: bool,
    /// `--cpuset-cpus` and `--cpuset-mems`.
    pub cpuset: bool,
    /// `--blkio-weight`.
    pub io_weight: bool,
    /// `--blkio-weight-device`.
    pub io_device_weight: bool,
    /// `--device-read-bps` and the like.
    pub io_rates: bool,
}

impl LimitSupport {
    /// Finds out what the mounted hierarchies support.
    pub fn detect(layout: &CgroupLayout) -> Self {
        match layout.hierarchies.first().filter(|_| layout.is_unified()) {
            Some(unified) => Self::of_version_2(&unified.mount),
            None => Self::of_version_1(layout),
        }
    }

    fn of_version_1(layout: &CgroupLayout) -> Self {
        let has = |controller: &str, file: &str| {
            layout.v1(controller).is_some_and(|Hierarchy { mount, .. }| mount.join(file).exists())
        };
        let memory = layout.v1("memory").is_some();
        Self {
            is_unified: false,
            memory,
            swap: has("memory", "memory.memsw.limit_in_bytes"),
            memory_tuning: memory,
            pids: layout.v1("pids").is_some(),
            cpu_shares: has("cpu", "cpu.shares"),
            cpu_quota: has("cpu", "cpu.cfs_quota_us"),
            cpuset: layout.v1("cpuset").is_some(),
            io_weight: has("blkio", "blkio.weight") || has("blkio", "blkio.bfq.weight"),
            io_device_weight: false,
            io_rates: has("blkio", "blkio.throttle.read_bps_device"),
        }
    }

    fn of_version_2(root: &Path) -> Self {
        let controllers = fs::read_to_string(root.join("cgroup.controllers")).unwrap_or_default();
        let has = |wanted: &str| controllers.split_whitespace().any(|name| name == wanted);
        Self {
            is_unified: true,
            memory: has("memory"),
            swap: has("memory") && accounts_swap(root),
            memory_tuning: false,
            pids: has("pids"),
            cpu_shares: has("cpu"),
            cpu_quota: has("cpu"),
            cpuset: has("cpuset"),
            io_weight: has("io"),
            io_device_weight: has("io"),
            io_rates: has("io"),
        }
    }

    /// Docker's warnings for `docker info`.
    pub fn warnings(&self) -> Vec<String> {
        let mut features = vec![
            (self.memory, "memory limit"),
            (self.swap, "swap limit"),
            (self.memory_tuning || self.is_unified, "oom kill disable"),
            (self.cpu_quota, "cpu cfs quota"),
            (self.cpu_quota, "cpu cfs period"),
            (self.cpu_shares, "cpu shares"),
            (self.cpuset, "cpuset"),
        ];
        let rates = if self.is_unified {
            features.push((self.io_weight, "io.weight"));
            features.push((self.io_device_weight, "io.weight (per device)"));
            ["io.max (rbps)", "io.max (wbps)", "io.max (riops)", "io.max (wiops)"]
        } else {
            [
                "blkio throttle.read_bps_device",
                "blkio throttle.write_bps_device",
                "blkio throttle.read_iops_device",
                "blkio throttle.write_iops_device",
            ]
        };
        features.extend(rates.map(|name| (self.io_rates, name)));
        let missing = features.into_iter().filter(|(is_supported, _)| !is_supported);
        missing.map(|(_, name)| format!("WARNING: No {name} support")).collect()
    }
}

/// The root cgroup has no files for limits, so this looks at one below it. Without any, the kernel's support for swap
/// decides.
fn accounts_swap(root: &Path) -> bool {
    let mut cgroups = fs::read_dir(root).into_iter().flatten().flatten().map(|entry| entry.path());
    match cgroups.find(|cgroup| cgroup.join("memory.max").exists()) {
        Some(cgroup) => cgroup.join("memory.swap.max").exists(),
        None => Path::new("/proc/swaps").exists(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warnings(controllers: &str, files: &[&str]) -> Vec<String> {
        let root = tempfile::tempdir().expect("a directory");
        fs::write(root.path().join("cgroup.controllers"), controllers).expect("a file");
        let slice = root.path().join("system.slice");
        fs::create_dir(&slice).expect("a directory");
        for file in files {
            fs::write(slice.join(file), "max\n").expect("a file");
        }
        LimitSupport::of_version_2(root.path()).warnings()
    }

    #[test]
    fn missing_controllers_give_dockers_warnings() {
        let all = "cpuset cpu io memory hugetlb pids\n";
        assert_eq!(warnings(all, &["memory.max", "memory.swap.max"]), [""; 0]);
        assert_eq!(warnings(all, &["memory.max"]), ["WARNING: No swap limit support"]);
        assert_eq!(
            warnings("cpuset cpu io pids\n", &[]),
            ["WARNING: No memory limit support", "WARNING: No swap limit support"]
        );
    }
}
