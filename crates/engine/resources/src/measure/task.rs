//! One reading of a task. Most tasks sleep most of the time, and then cost only a few small reads.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use swarm_files::space::Space;
use swarm_network::netns;

use super::Gauge;
use super::cgroup::{Cgroup, Memory, Quota, Stalls};
use super::mounts::{self, Mount, TMPFS};
use super::network::{self, Counters, Queue, Tables};
use super::processes::{self, OpenFiles, Zombies};
use crate::workload::Workload;

/// `docker update` can change the limits of a task that sleeps.
const ASLEEP_MAX: Duration = Duration::from_mins(5);
/// Fewer are not worth a search through all processes.
const ZOMBIES_MIN: u64 = 5;
/// Fewer packets between two readings fill no table.
const PACKETS_MIN: u64 = 20;
/// A table that is this full is read even without traffic, to see it drain.
const FILLED_PERCENT: u64 = 50;
/// A client may keep its connection for long, and pause between requests.
const SERVING_FOR: Duration = Duration::from_secs(60);

#[derive(Debug, Clone)]
pub(crate) struct Reading {
    pub(crate) at: Instant,
    pub(crate) processor_time: Duration,
    pub(crate) holdings: Holdings,
    holdings_at: Instant,
    pub(crate) traffic: Traffic,
    /// When it last heard from a client.
    pub(crate) served_at: Option<Instant>,
}

/// What changes only while the task runs.
#[derive(Debug, Clone, Default)]
pub(crate) struct Holdings {
    pub(crate) quota: Quota,
    pub(crate) memory: Memory,
    pub(crate) stalls: Stalls,
    /// Without them, only the wait for a processor is known.
    pub(crate) has_all_stalls: bool,
    pub(crate) processes: Gauge,
    pub(crate) refused_forks: u64,
    pub(crate) zombies: Zombies,
    pub(crate) files: OpenFiles,
    pub(crate) tmpfs: Vec<(PathBuf, Space)>,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Traffic {
    pub(crate) counters: Counters,
    pub(crate) queue: Queue,
    pub(crate) tables: Tables,
}

impl Reading {
    /// That of a task which has not run yet.
    pub(crate) fn empty(at: Instant) -> Self {
        Self {
            at,
            processor_time: Duration::ZERO,
            holdings: Holdings::default(),
            holdings_at: at,
            traffic: Traffic::default(),
            served_at: None,
        }
    }

    pub(crate) fn next(
        &self,
        at: Instant,
        task: &Workload,
        cgroup: Cgroup,
        mounts: &[Mount],
    ) -> Self {
        let processor_time = cgroup.processor_time();
        let has_slept = processor_time == self.processor_time
            && !processor_time.is_zero()
            && at < self.holdings_at + ASLEEP_MAX;
        let (holdings, holdings_at) = if has_slept {
            (self.holdings.clone(), self.holdings_at)
        } else {
            (Holdings::read(task, cgroup, mounts), at)
        };
        let traffic =
            if task.has_own_network { self.traffic.next(task.pid) } else { Traffic::default() };
        let has_served = traffic.counters.arrivals > 0
            && traffic.counters.received_segments > self.traffic.counters.received_segments;
        let served_at = has_served.then_some(at).or(self.served_at);
        Self { at, processor_time, holdings, holdings_at, traffic, served_at }
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.served_at.is_some_and(|served_at| self.at < served_at + SERVING_FOR)
    }
}

impl Holdings {
    fn read(task: &Workload, cgroup: Cgroup, mounts: &[Mount]) -> Self {
        let pids = cgroup.pids();
        let processes = cgroup.processes();
        let exceeds = |living: usize| processes.used >= living as u64 + ZOMBIES_MIN;
        let has_zombies = exceeds(pids.len()) && exceeds(cgroup.threads().len());
        let stalls = cgroup.stalls();
        let processor = || processes::waiting_time(&cgroup.threads());
        Self {
            quota: cgroup.quota(),
            memory: cgroup.memory(),
            stalls: stalls
                .unwrap_or_else(|| Stalls { processor: processor(), ..Stalls::default() }),
            has_all_stalls: stalls.is_some(),
            processes,
            refused_forks: if processes.limit > 0 { cgroup.refused_forks() } else { 0 },
            zombies: if has_zombies { processes::zombies(&pids) } else { Zombies::default() },
            files: processes::open_files(&pids),
            tmpfs: tmpfs(task, mounts),
        }
    }
}

/// The way to a tmpfs within a volume may lead through a file server that is away, so such a one is left out.
fn tmpfs(task: &Workload, mounts: &[Mount]) -> Vec<(PathBuf, Space)> {
    let targets = task.tmpfs_targets.iter().map(PathBuf::as_path);
    let mut found = Vec::from_iter(
        targets.chain([Path::new("/dev/shm")]).filter_map(|target| mounts::at(mounts, target)),
    );
    found.dedup();
    found.retain(|mount| {
        let mut outer = mounts.iter().filter(|it| mount.point.starts_with(&it.point));
        !mount.is_read_only && outer.all(|it| it.kind == TMPFS || it.point == Path::new("/"))
    });
    let space = |point| Space::of(mounts::open_directory(task.pid, point).ok()?).ok();
    found.into_iter().filter_map(|it| Some((it.point.clone(), space(&it.point)?))).collect()
}

impl Traffic {
    /// A table of sockets takes the kernel a millisecond, so it is read only if it may have changed.
    fn next(&self, pid: i32) -> Self {
        let directory = &network::directory(pid);
        let counters = network::counters(directory, &self.counters);
        let may_wait = counters.arrivals > self.counters.arrivals || self.queue.waiting > 0;
        let may_be_filled = counters.sent_packets >= self.counters.sent_packets + PACKETS_MIN
            || self.tables.tracked.percent().max(self.tables.ports.percent()) >= FILLED_PERCENT;
        let tables = || netns::run_in(format!("/proc/{pid}/ns/net"), Tables::of_this_thread).ok();
        Self {
            counters,
            queue: if may_wait { network::queue(directory) } else { Queue::default() },
            tables: may_be_filled.then(tables).flatten().unwrap_or_default(),
        }
    }
}
