//! The figures of a cgroup, of version 1 or 2. The kernel's `admin-guide/cgroup-v2.rst`, `cgroup-v1/memory.rst`,
//! `scheduler/sched-bwc.rst` and `accounting/psi.rst` describe the files.

use std::path::Path;
use std::time::Duration;

use swarm_oci::cgroup::CgroupLayout;

use super::{Gauge, field, line, text, word};

/// Version 1 shows no limit on memory as a number near the largest one.
const UNLIMITED_BYTES: u64 = 1 << 62;
/// The kernel gives up on a request for a few pages just below the limit.
const AT_LIMIT_PERCENT: u64 = 98;

#[derive(Clone, Copy)]
pub(crate) struct Cgroup<'a> {
    pub(crate) layout: &'a CgroupLayout,
    pub(crate) path: &'a Path,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Quota {
    /// In thousandths of a processor.
    pub(crate) limit: u64,
    /// The sum over all processors.
    pub(crate) throttled: Duration,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Memory {
    /// Without the cache of files, which the kernel can drop.
    pub(crate) held: Gauge,
    pub(crate) swapped: u64,
    /// How often a page had to be read from a disk.
    pub(crate) major_faults: u64,
    pub(crate) kills: u64,
    /// Whether its own limit can explain those kills.
    pub(crate) has_reached_limit: bool,
}

/// For how long some of the processes have waited; for the disk, all of them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Stalls {
    pub(crate) processor: Duration,
    pub(crate) memory: Duration,
    pub(crate) disk: Duration,
}

impl Cgroup<'_> {
    fn read(self, controller: &str, file: &str) -> String {
        let directory = self.layout.directory(controller, self.path);
        directory.map_or_default(|directory| text(directory.join(file)))
    }

    fn number(self, controller: &str, file: &str) -> u64 {
        word(&self.read(controller, file), 0)
    }

    pub(crate) fn processor_time(self) -> Duration {
        if self.layout.is_unified() {
            Duration::from_micros(field(&self.read("cpu", "cpu.stat"), "usage_usec"))
        } else {
            Duration::from_nanos(self.number("cpuacct", "cpuacct.usage"))
        }
    }

    pub(crate) fn quota(self) -> Quota {
        let limit = if self.layout.is_unified() {
            self.read("cpu", "cpu.max")
        } else {
            self.read("cpu", "cpu.cfs_quota_us") + &self.read("cpu", "cpu.cfs_period_us")
        };
        if word(&limit, 0) == 0 {
            return Quota::default();
        }
        Quota::parse(&limit, &self.read("cpu", "cpu.stat"))
    }

    pub(crate) fn memory_limit(self) -> u64 {
        let file = if self.layout.is_unified() { "memory.max" } else { "memory.limit_in_bytes" };
        Some(self.number("memory", file)).filter(|limit| *limit < UNLIMITED_BYTES).unwrap_or(0)
    }

    pub(crate) fn memory(self) -> Memory {
        let read = |file: &str| self.read("memory", file);
        if self.layout.is_unified() {
            Memory::of_v2(self.memory_limit(), read)
        } else {
            Memory::of_v1(self.memory_limit(), read)
        }
    }

    /// With threads and zombies.
    pub(crate) fn processes(self) -> Gauge {
        Gauge { used: self.number("pids", "pids.current"), limit: self.number("pids", "pids.max") }
    }

    pub(crate) fn refused_forks(self) -> u64 {
        field(&self.read("pids", "pids.events"), "max")
    }

    /// Those that live.
    pub(crate) fn threads(self) -> Vec<i32> {
        let file = if self.layout.is_unified() { "cgroup.threads" } else { "tasks" };
        self.read("pids", file).lines().filter_map(|id| id.parse().ok()).collect()
    }

    pub(crate) fn pids(self) -> Vec<i32> {
        self.layout.processes(self.path)
    }

    /// `None` unless the kernel measures them. It does so in the hierarchy of version 2, also beside those of version 1.
    pub(crate) fn stalls(self) -> Option<Stalls> {
        let total = |file, kind| stalled(&self.read("pressure", file), kind);
        Some(Stalls {
            processor: total("cpu.pressure", "some")?,
            memory: total("memory.pressure", "some")?,
            disk: total("io.pressure", "full")?,
        })
    }
}

fn stalled(pressure: &str, kind: &str) -> Option<Duration> {
    let (_, total) = line(pressure, kind).split_once("total=")?;
    Some(Duration::from_micros(word(total, 0)))
}

impl Quota {
    /// The limit has the quota and the period.
    fn parse(limit: &str, stat: &str) -> Self {
        Self {
            limit: word(limit, 0).saturating_mul(1000).checked_div(word(limit, 1)).unwrap_or(0),
            throttled: Duration::from_micros(field(stat, "throttled_usec"))
                + Duration::from_nanos(field(stat, "throttled_time")),
        }
    }
}

impl Memory {
    pub(crate) fn with_swap(self) -> Gauge {
        Gauge { used: self.held.used + self.swapped, ..self.held }
    }

    fn of_v1(limit: u64, read: impl Fn(&str) -> String) -> Self {
        let stat = read("memory.stat");
        let kills = field(&read("memory.oom_control"), "oom_kill");
        let peak = || Gauge { used: word(&read("memory.max_usage_in_bytes"), 0), limit };
        Self {
            held: Gauge { used: field(&stat, "total_rss") + field(&stat, "total_shmem"), limit },
            swapped: field(&stat, "total_swap"),
            major_faults: field(&stat, "total_pgmajfault"),
            kills,
            has_reached_limit: kills > 0 && peak().percent() >= AT_LIMIT_PERCENT,
        }
    }

    fn of_v2(limit: u64, read: impl Fn(&str) -> String) -> Self {
        let stat = read("memory.stat");
        let events = read("memory.events");
        Self {
            held: Gauge { used: field(&stat, "anon") + field(&stat, "shmem"), limit },
            swapped: word(&read("memory.swap.current"), 0),
            major_faults: field(&stat, "pgmajfault"),
            kills: field(&events, "oom_kill"),
            has_reached_limit: field(&events, "oom") > 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_give_the_same_memory_without_the_cache() {
        let v1 = Memory::of_v1(1000, |file| {
            String::from(match file {
                "memory.stat" => {
                    "rss 1\ntotal_cache 700\ntotal_rss 200\ntotal_rss_huge 9\ntotal_shmem 50\ntotal_swap 8\ntotal_pgmajfault 6\n"
                }
                "memory.oom_control" => "oom_kill_disable 0\nunder_oom 0\noom_kill 2\n",
                _ => "1000\n",
            })
        });
        let v2 = Memory::of_v2(1000, |file| {
            String::from(match file {
                "memory.stat" => "anon 200\nfile 700\nshmem 50\nanon_thp 9\npgmajfault 6\n",
                "memory.events" => "low 0\nhigh 0\nmax 40\noom 3\noom_kill 2\noom_group_kill 0\n",
                _ => "8\n",
            })
        });
        let held = Gauge { used: 250, limit: 1000 };
        let both = Memory { held, swapped: 8, major_faults: 6, kills: 2, has_reached_limit: true };
        assert_eq!([v1, v2], [both; 2]);
    }

    #[test]
    fn both_versions_give_the_same_quota() {
        let v1 = Quota::parse("25000\n100000\n", "nr_throttled 4\nthrottled_time 7000000\n");
        let v2 = Quota::parse("25000 100000\n", "nr_throttled 4\nthrottled_usec 7000\n");
        assert_eq!([v1, v2], [Quota { limit: 250, throttled: Duration::from_millis(7) }; 2]);
    }

    #[test]
    fn pressure_is_read_by_its_kind() {
        let pressure = "some avg10=1.00 avg60=0.00 avg300=0.00 total=9000\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=2000\n";
        assert_eq!(stalled(pressure, "full"), Some(Duration::from_millis(2)));
        assert_eq!(stalled("", "some"), None);
    }
}
