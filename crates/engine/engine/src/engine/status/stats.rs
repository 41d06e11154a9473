//! `docker stats`: what a container uses of processors, memory, disks and networks, from its cgroups.
//!
//! Mirrors moby's `daemon/stats`. Version 1 of cgroups has more fields than version 2.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use bollard_stubs::models::{
    ContainerBlkioStatEntry, ContainerBlkioStats, ContainerCpuStats, ContainerCpuUsage,
    ContainerMemoryStats, ContainerNetworkStats, ContainerPidsStats, ContainerStatsResponse,
    ContainerThrottlingData,
};
use swarm_base::error::Result;
use swarm_docker_values::timestamp;

use crate::container::{Container, Record};
use crate::engine::Engine;

/// The length of a tick in `/proc/stat` and `cpuacct.stat`.
const NANOS_PER_TICK: u64 = 10_000_000;

impl Engine {
    /// A sample of the container's use. If it doesn't run, there are only its name and ID.
    pub fn stats(&self, reference: &str) -> Result<ContainerStatsResponse> {
        let container = self.container(reference)?;
        let name = container.read(|record| format!("/{}", record.name));
        let sample = ContainerStatsResponse {
            id: Some(container.id.to_string()),
            name: Some(name),
            read: Some(timestamp::ZERO.to_owned()),
            preread: Some(timestamp::ZERO.to_owned()),
            ..ContainerStatsResponse::default()
        };
        if !container.read(Record::is_running) {
            return Ok(sample);
        }
        let cgroup = container.cgroup.clone();
        let directory = |controller| self.inner.machine.cgroups.directory(controller, &cgroup);
        let is_unified = self.inner.machine.cgroups.is_unified();
        let cpu = directory("cpu");
        let memory = directory("memory");
        let pids = directory("pids");
        let mut cpu_stats = if is_unified {
            cpu_v2(&text(cpu.as_deref(), "cpu.stat"))
        } else {
            cpu_v1(cpu.as_deref(), directory("cpuacct").as_deref())
        };
        let machine = text(Some(Path::new("/proc")), "stat");
        cpu_stats.system_cpu_usage = Some(machine_cpu(&machine));
        cpu_stats.online_cpus = u32::try_from(online_cpus(&machine)).ok();
        Ok(ContainerStatsResponse {
            read: Some(timestamp::now()),
            cpu_stats: Some(cpu_stats),
            memory_stats: Some(if is_unified {
                memory_v2(memory.as_deref())
            } else {
                memory_v1(memory.as_deref())
            }),
            pids_stats: Some(ContainerPidsStats {
                current: number(pids.as_deref(), "pids.current"),
                limit: number(pids.as_deref(), "pids.max"),
            }),
            blkio_stats: Some(if is_unified {
                io_v2(&text(directory("io").as_deref(), "io.stat"))
            } else {
                io_v1(directory("blkio").as_deref())
            }),
            num_procs: Some(0),
            networks: networks(&container),
            ..sample
        })
    }
}

fn text(directory: Option<&Path>, file: &str) -> String {
    directory
        .and_then(|directory| fs::read_to_string(directory.join(file)).ok())
        .unwrap_or_default()
}

/// The number in a file; `None` for `max`.
fn number(directory: Option<&Path>, file: &str) -> Option<u64> {
    text(directory, file).trim().parse().ok()
}

/// Lines of `key value`.
fn table<T: FromStr>(text: &str) -> HashMap<String, T> {
    let pair = |line: &str| {
        let (key, value) = line.split_once(' ')?;
        Some((key.to_owned(), value.trim().parse().ok()?))
    };
    text.lines().filter_map(pair).collect()
}

fn cpu_v1(cpu: Option<&Path>, accounting: Option<&Path>) -> ContainerCpuStats {
    let ticks: HashMap<String, u64> = table(&text(accounting, "cpuacct.stat"));
    let time = |key: &str| ticks.get(key).map(|ticks| ticks * NANOS_PER_TICK);
    let per_cpu = text(accounting, "cpuacct.usage_percpu");
    let per_cpu = per_cpu.split_ascii_whitespace().filter_map(|usage| usage.parse().ok());
    let throttled: HashMap<String, u64> = table(&text(cpu, "cpu.stat"));
    let get = |key: &str| Some(throttled.get(key).copied().unwrap_or(0));
    ContainerCpuStats {
        cpu_usage: Some(ContainerCpuUsage {
            total_usage: number(accounting, "cpuacct.usage"),
            percpu_usage: Some(per_cpu.collect()),
            usage_in_kernelmode: time("system"),
            usage_in_usermode: time("user"),
        }),
        throttling_data: Some(ContainerThrottlingData {
            periods: get("nr_periods"),
            throttled_periods: get("nr_throttled"),
            throttled_time: get("throttled_time"),
        }),
        ..ContainerCpuStats::default()
    }
}

fn cpu_v2(stat: &str) -> ContainerCpuStats {
    let values: HashMap<String, u64> = table(stat);
    let get = |key: &str| Some(values.get(key).copied().unwrap_or(0));
    let nanos = |key: &str| get(key).map(|micros| micros * 1000);
    ContainerCpuStats {
        cpu_usage: Some(ContainerCpuUsage {
            total_usage: nanos("usage_usec"),
            percpu_usage: None,
            usage_in_kernelmode: nanos("system_usec"),
            usage_in_usermode: nanos("user_usec"),
        }),
        throttling_data: Some(ContainerThrottlingData {
            periods: get("nr_periods"),
            throttled_periods: get("nr_throttled"),
            throttled_time: nanos("throttled_usec"),
        }),
        ..ContainerCpuStats::default()
    }
}

/// The time that all processors have been on since the start, in nanoseconds.
fn machine_cpu(stat: &str) -> u64 {
    let line = stat.lines().find_map(|line| line.strip_prefix("cpu ")).unwrap_or_default();
    let ticks = line.split_ascii_whitespace().take(7).filter_map(|ticks| ticks.parse::<u64>().ok());
    ticks.sum::<u64>() * NANOS_PER_TICK
}

fn online_cpus(stat: &str) -> usize {
    let is_cpu = |line: &&str| {
        line.strip_prefix("cpu").is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))
    };
    stat.lines().filter(is_cpu).count()
}

fn memory_v1(directory: Option<&Path>) -> ContainerMemoryStats {
    let limit = number(directory, "memory.limit_in_bytes");
    ContainerMemoryStats {
        usage: number(directory, "memory.usage_in_bytes"),
        max_usage: number(directory, "memory.max_usage_in_bytes"),
        stats: Some(table(&text(directory, "memory.stat"))),
        failcnt: number(directory, "memory.failcnt").filter(|count| *count > 0),
        limit: Some(limit.unwrap_or(u64::MAX).min(machine_memory())),
        ..ContainerMemoryStats::default()
    }
}

fn memory_v2(directory: Option<&Path>) -> ContainerMemoryStats {
    let events: HashMap<String, u64> = table(&text(directory, "memory.events"));
    ContainerMemoryStats {
        usage: number(directory, "memory.current"),
        stats: Some(table(&text(directory, "memory.stat"))),
        failcnt: events.get("oom").copied().filter(|count| *count > 0),
        limit: Some(number(directory, "memory.max").unwrap_or(u64::MAX).min(machine_memory())),
        ..ContainerMemoryStats::default()
    }
}

/// The limit of a container without one.
fn machine_memory() -> u64 {
    let memory = text(Some(Path::new("/proc")), "meminfo");
    let line = memory.lines().find_map(|line| line.strip_prefix("MemTotal:"));
    let kib = line.and_then(|line| line.trim().trim_end_matches(" kB").parse::<u64>().ok());
    kib.map_or(u64::MAX, |kib| kib * 1024)
}

fn io_v1(directory: Option<&Path>) -> ContainerBlkioStats {
    let read = |scheduler: &str, throttle: &str| {
        let entries = io_entries(&text(directory, scheduler));
        // Not every I/O scheduler counts.
        Some(if entries.is_empty() { io_entries(&text(directory, throttle)) } else { entries })
    };
    ContainerBlkioStats {
        io_service_bytes_recursive: read(
            "blkio.io_service_bytes_recursive",
            "blkio.throttle.io_service_bytes",
        ),
        io_serviced_recursive: read("blkio.io_serviced_recursive", "blkio.throttle.io_serviced"),
        io_queue_recursive: read("blkio.io_queued_recursive", ""),
        io_service_time_recursive: read("blkio.io_service_time_recursive", ""),
        io_wait_time_recursive: read("blkio.io_wait_time_recursive", ""),
        io_merged_recursive: read("blkio.io_merged_recursive", ""),
        io_time_recursive: read("blkio.time_recursive", ""),
        sectors_recursive: read("blkio.sectors_recursive", ""),
    }
}

/// Lines of `major:minor operation value`; the operation is missing in some files.
fn io_entries(text: &str) -> Vec<ContainerBlkioStatEntry> {
    let entry = |line: &str| {
        let mut words = line.split_ascii_whitespace();
        let (major, minor) = words.next()?.split_once(':')?;
        let second = words.next()?;
        let third = words.next();
        let (op, value) = third.map_or(("", second), |value| (second, value));
        io_entry(major, minor, op, value)
    };
    text.lines().filter_map(entry).collect()
}

fn io_entry(major: &str, minor: &str, op: &str, value: &str) -> Option<ContainerBlkioStatEntry> {
    Some(ContainerBlkioStatEntry {
        major: Some(major.parse().ok()?),
        minor: Some(minor.parse().ok()?),
        op: Some(op.to_owned()),
        value: Some(value.parse().ok()?),
    })
}

/// Lines of `major:minor rbytes=1 wbytes=2 …`.
fn io_v2(stat: &str) -> ContainerBlkioStats {
    let mut bytes = Vec::new();
    for line in stat.lines() {
        let mut words = line.split_ascii_whitespace();
        let Some((major, minor)) = words.next().and_then(|device| device.split_once(':')) else {
            continue;
        };
        for word in words {
            match word.split_once('=') {
                Some(("rbytes", value)) => bytes.extend(io_entry(major, minor, "read", value)),
                Some(("wbytes", value)) => bytes.extend(io_entry(major, minor, "write", value)),
                _ => {}
            }
        }
    }
    ContainerBlkioStats { io_service_bytes_recursive: Some(bytes), ..Default::default() }
}

/// The traffic of the container's interfaces; `None` if it shares a network namespace.
fn networks(container: &Container) -> Option<HashMap<String, ContainerNetworkStats>> {
    let pid = container
        .read(|record| (!record.sandbox.attachments.is_empty()).then_some(record.state.pid))?;
    let directory = PathBuf::from(format!("/proc/{pid}/net"));
    Some(interfaces(&text(Some(&directory), "dev")))
}

fn interfaces(dev: &str) -> HashMap<String, ContainerNetworkStats> {
    let interface = |line: &str| {
        let (name, counters) = line.split_once(':')?;
        let counters: Vec<u64> =
            counters.split_ascii_whitespace().map_while(|count| count.parse().ok()).collect();
        let get = |index: usize| counters.get(index).copied();
        let stats = ContainerNetworkStats {
            rx_bytes: get(0),
            rx_packets: get(1),
            rx_errors: get(2),
            rx_dropped: get(3),
            tx_bytes: get(8),
            tx_packets: get(9),
            tx_errors: get(10),
            tx_dropped: get(11),
            ..ContainerNetworkStats::default()
        };
        (counters.len() > 11 && name.trim() != "lo").then(|| (name.trim().to_owned(), stats))
    };
    dev.lines().filter_map(interface).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_memory_of_cgroup_v2() {
        let directory = tempfile::tempdir().expect("a directory");
        let write = |name, text| fs::write(directory.path().join(name), text).expect("written");
        write("memory.current", "4096\n");
        write("memory.stat", "inactive_file 7\n");
        write("memory.events", "max 9\noom 2\n");
        for (max, limit) in [("8192\n", 8192), ("max\n", machine_memory())] {
            write("memory.max", max);
            let memory = memory_v2(Some(directory.path()));
            assert_eq!(
                (memory.usage, memory.failcnt, memory.limit),
                (Some(4096), Some(2), Some(limit))
            );
            assert_eq!(memory.stats.expect("counters")["inactive_file"], 7);
        }
    }

    #[test]
    fn reads_what_the_kernel_writes() {
        let stat = "cpu  1 2 3 4 5 6 7 8 9 10\ncpu0 1 2\ncpu1 3 4\nctxt 5\n";
        assert_eq!((machine_cpu(stat), online_cpus(stat)), (28 * NANOS_PER_TICK, 2));
        let cpu = cpu_v2("usage_usec 5\nuser_usec 3\nnr_periods 2\n");
        assert_eq!(cpu.cpu_usage.and_then(|usage| usage.total_usage), Some(5000));
        let io = io_v2("8:0 rbytes=1 wbytes=2 rios=3\n").io_service_bytes_recursive;
        let values: Vec<_> = io.iter().flatten().filter_map(|entry| entry.value).collect();
        assert_eq!(values, [1, 2]);
        let entries = io_entries("8:0 Read 4096\n8:0 7\nTotal 4096\n");
        assert_eq!(entries.iter().filter_map(|e| e.value).collect::<Vec<_>>(), [4096, 7]);
        let dev = "Inter-| Receive\n face |bytes\n    lo: 1 1 0 0 0 0 0 0 1 1 0 0 0 0 0 0\n\
                   eth0: 10 2 3 4 0 0 0 0 20 5 6 7 0 0 0 0\n";
        let found = interfaces(dev);
        assert_eq!(found.len(), 1);
        assert_eq!((found["eth0"].rx_bytes, found["eth0"].tx_dropped), (Some(10), Some(7)));
    }
}
