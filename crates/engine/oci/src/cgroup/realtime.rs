//! Time for real-time scheduling. A cgroup can only have a part of its parent's, and a new one has none.

use std::fs;
use std::path::{Path, PathBuf};

use bollard_stubs::models::HostConfig;
use swarm_base::error::{Error, Result, io};

use super::{CgroupLayout, within};

const PERIOD: &str = "cpu.rt_period_us";
const RUNTIME: &str = "cpu.rt_runtime_us";

/// How many microseconds of each period real-time processes may run. 0 leaves the kernel's value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Realtime {
    /// `--cpu-rt-period`.
    pub period: i64,
    /// `--cpu-rt-runtime`.
    pub runtime: i64,
}

impl Realtime {
    /// What a container asks for, if anything.
    pub fn of(host: &HostConfig) -> Option<Self> {
        let period = host.cpu_realtime_period;
        let runtime = host.cpu_realtime_runtime;
        Some(Self { period: period.unwrap_or(0), runtime: runtime.unwrap_or(0) })
            .filter(|own| *own != Self::default())
    }

    /// Whether the kernel gives such time to cgroups. Those of v2 never have it.
    pub fn is_supported() -> bool {
        let directory =
            CgroupLayout::detect().ok().and_then(|all| all.cpu_directory(Path::new("/")));
        directory.is_some_and(|directory| directory.join(RUNTIME).exists())
    }

    /// Refuses a container's request, in Docker's words.
    pub fn check(self, is_supported: bool) -> Result<()> {
        Err(Error::invalid(if !is_supported {
            "Your kernel does not support CPU real-time scheduler"
        } else if self.period < 0 {
            "cpu real-time period cannot be negative"
        } else if self.period != 0 && self.runtime > self.period {
            "cpu real-time runtime cannot be higher than cpu real-time period"
        } else {
            return Ok(());
        }))
    }
}

impl CgroupLayout {
    /// Gives the daemon's `budget` to the cgroups above that of a container which asks for time.
    pub fn grant_realtime(&self, cgroup: &Path, host: &HostConfig, budget: Realtime) -> Result<()> {
        let Some(wanted) = Realtime::of(host) else { return Ok(()) };
        let parents = cgroup.ancestors().skip(1).filter(|parent| parent.file_name().is_some());
        let directories: Vec<_> = parents.filter_map(|it| self.cpu_directory(it)).collect();
        for directory in directories.iter().rev() {
            fs::create_dir_all(directory).map_err(io(directory.display()))?;
            for (file, value) in [(PERIOD, budget.period), (RUNTIME, budget.runtime)] {
                if value != 0 {
                    let path = directory.join(file);
                    fs::write(&path, value.to_string()).map_err(io(path.display()))?;
                }
            }
        }
        match directories.first() {
            Some(parent) if wanted.runtime != 0 && !has_time(parent) => Err(Error::invalid(
                "there is no real-time runtime for containers: start the daemon with --cpu-rt-runtime",
            )),
            _ => Ok(()),
        }
    }

    /// Returns a cgroup's time to its parent. The kernel does that only a while after the cgroup's removal, which is too
    /// late for a restart.
    pub(super) fn release_realtime(&self, cgroup: &Path) {
        if let Some(directory) = self.cpu_directory(cgroup).filter(|directory| has_time(directory))
        {
            let _ = fs::write(directory.join(RUNTIME), "0");
        }
    }

    fn cpu_directory(&self, cgroup: &Path) -> Option<PathBuf> {
        self.v1("cpu").map(|cpu| within(cpu, cgroup))
    }
}

fn has_time(directory: &Path) -> bool {
    fs::read_to_string(directory.join(RUNTIME)).is_ok_and(|text| text.trim() != "0")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_needs_the_kernel_and_fits_its_period() {
        let check = |period, runtime, is_supported| {
            Realtime { period, runtime }.check(is_supported).map_err(|error| error.to_string())
        };
        assert_eq!((check(0, 5, true), check(5, 5, true)), (Ok(()), Ok(())));
        assert!(check(0, 5, false).is_err_and(|why| why.contains("kernel does not support")));
        assert!(check(4, 5, true).is_err_and(|why| why.contains("cannot be higher")));
        assert!(check(-1, 0, true).is_err());
    }
}
