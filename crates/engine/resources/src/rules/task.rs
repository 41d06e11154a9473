//! The strains of one task, and what it suffers from the node.

use swarm_proto::resources::FileSystem;
use swarm_proto::resources::strain::{Condition, Resource};

use super::{Evidence, Sign, Threshold, fill, open_files, processors, room, share, strain, tables};
use crate::measure::Gauge;
use crate::measure::mounts::TMPFS;
use crate::measure::task::Reading;
use crate::workload::TaskIds;

/// The share of the time for which a task waits because of its own limit.
const HELD_BACK: Threshold = Threshold { begins: 25, lasts: 10 };
/// Below this share of its limit, a task that waits for memory only streams files through the cache.
const CRAMPED_PERCENT: u64 = 75;
/// Pages in a second. A task that reads fewer from the disk only wakes up.
const THRASHING_FAULTS: u64 = 20;
/// No program is so late in collecting its children.
const ZOMBIES: Threshold = Threshold { begins: 100, lasts: 50 };

/// The shares of the time for which a task has waited because others have the resource.
#[derive(Debug, Clone, Default)]
pub(crate) struct Suffering {
    pub(crate) service_id: String,
    pub(crate) is_serving: bool,
    pub(crate) processor: u64,
    pub(crate) memory: u64,
    pub(crate) is_swapping: bool,
    pub(crate) disk: u64,
}

pub(crate) struct Change<'a> {
    pub(crate) ids: &'a TaskIds,
    pub(crate) before: &'a Reading,
    pub(crate) now: &'a Reading,
}

impl Change<'_> {
    pub(crate) fn signs(&self) -> Vec<Sign> {
        let holdings = &self.now.holdings;
        let single = [
            self.throttling(),
            self.kills(),
            self.thrashing().or_else(|| self.scarce_memory()),
            self.processes(),
            open_files(&holdings.files),
            self.listen_queue(),
        ];
        let tmpfs = holdings.tmpfs.iter().flat_map(|(path, space)| {
            let place = || FileSystem {
                path: path.display().to_string(),
                kind: TMPFS.to_owned(),
                ..FileSystem::default()
            };
            room(*space).map(move |sign| sign.with(|it| it.file_system = Some(place())))
        });
        let all = single.into_iter().flatten().chain(tables(&self.now.traffic.tables)).chain(tmpfs);
        let own = |sign: Sign| {
            sign.with(|it| {
                it.service_id.clone_from(&self.ids.service);
                it.task_id.clone_from(&self.ids.task);
                it.is_serving = self.now.is_serving();
            })
        };
        all.map(own).collect()
    }

    pub(crate) fn suffering(&self) -> Suffering {
        let waiting = self.share(|it| it.holdings.stalls.processor);
        Suffering {
            service_id: self.ids.service.clone(),
            is_serving: self.now.is_serving(),
            // The kernel counts a throttled process as one that waits.
            processor: waiting.saturating_sub(self.throttled_share()),
            memory: if self.is_cramped() { 0 } else { self.memory_share() },
            is_swapping: self.is_swapping(),
            disk: self.share(|it| it.holdings.stalls.disk),
        }
    }

    fn share(&self, time: impl Fn(&Reading) -> std::time::Duration) -> u64 {
        share(time(self.before), time(self.now), self.now.at - self.before.at)
    }

    fn growth(&self, count: impl Fn(&Reading) -> u64) -> u64 {
        count(self.now).saturating_sub(count(self.before))
    }

    fn throttled_share(&self) -> u64 {
        self.share(|it| it.holdings.quota.throttled)
    }

    fn throttling(&self) -> Option<Sign> {
        let time = self.now.processor_time.saturating_sub(self.before.processor_time);
        let used = processors(time, self.now.at - self.before.at);
        let gauge = Gauge { used, limit: self.now.holdings.quota.limit };
        waiting(Resource::Processor, Condition::Throttled, gauge, self.throttled_share())
    }

    /// The limit is zero if it was the node that had no memory left.
    fn kills(&self) -> Option<Sign> {
        let memory = self.now.holdings.memory;
        let limit = if memory.has_reached_limit { memory.held.limit } else { 0 };
        (self.growth(|it| it.holdings.memory.kills) > 0).then(|| {
            let killing =
                strain(Resource::Memory, Condition::Killing, Gauge { limit, ..memory.held });
            Sign::of(Evidence::Loss, killing).with(|it| it.events = memory.kills)
        })
    }

    fn is_cramped(&self) -> bool {
        self.now.holdings.memory.with_swap().percent() >= CRAMPED_PERCENT
    }

    fn is_paging(&self) -> bool {
        let seconds = (self.now.at - self.before.at).as_secs().max(1);
        self.growth(|it| it.holdings.memory.major_faults) / seconds >= THRASHING_FAULTS
    }

    fn is_swapping(&self) -> bool {
        self.now.holdings.memory.swapped > 0 && self.is_paging()
    }

    /// Where the kernel does not measure it, swapping counts as a wait that just matters.
    fn memory_share(&self) -> u64 {
        if self.now.holdings.has_all_stalls {
            self.share(|it| it.holdings.stalls.memory)
        } else if self.is_swapping() {
            HELD_BACK.begins
        } else {
            0
        }
    }

    fn thrashing(&self) -> Option<Sign> {
        let gauge = self.now.holdings.memory.with_swap();
        let condition = if self.is_swapping() { Condition::Swapping } else { Condition::Throttled };
        waiting(Resource::Memory, condition, gauge, self.memory_share())
            .filter(|sign| self.is_cramped() && !sign.is_faint)
    }

    fn scarce_memory(&self) -> Option<Sign> {
        let sign = fill(Resource::Memory, self.now.holdings.memory.held, 0)?;
        Some(sign.with(|it| it.set_condition(Condition::Scarce)))
    }

    fn processes(&self) -> Option<Sign> {
        let holdings = &self.now.holdings;
        let refusals = self.growth(|it| it.holdings.refused_forks);
        let leak = || strain(Resource::Processes, Condition::Scarce, holdings.processes);
        let filled = fill(Resource::Processes, holdings.processes, refusals);
        let signs = ZOMBIES.sign(holdings.zombies.count, leak).into_iter().chain(filled);
        let sign = signs.max_by_key(|sign| !sign.is_faint)?;
        Some(sign.with(|it| {
            it.zombies = holdings.zombies.count;
            it.program.clone_from(&holdings.zombies.parent);
        }))
    }

    /// A queue hangs if all that waited and all that came since are still in it.
    fn listen_queue(&self) -> Option<Sign> {
        let queue = self.now.traffic.queue;
        let waited = self.before.traffic.queue.waiting;
        let arrivals = self.growth(|it| it.traffic.counters.arrivals);
        let overflows = self.growth(|it| it.traffic.counters.overflows);
        let (condition, evidence) = if waited > 0 && queue.waiting >= waited + arrivals {
            (Condition::Hanging, Evidence::Level)
        } else if overflows > 0 {
            (Condition::UsedUp, Evidence::Refusals)
        } else {
            return None;
        };
        let gauge = Gauge { used: queue.waiting, limit: 0 };
        Some(Sign::of(evidence, strain(Resource::ListenQueue, condition, gauge)).with(|it| {
            it.events = overflows;
            it.address = queue.longest.map_or_default(|address| address.to_string());
        }))
    }
}

fn waiting(resource: Resource, condition: Condition, gauge: Gauge, share: u64) -> Option<Sign> {
    let sign = HELD_BACK.sign(share, || strain(resource, condition, gauge))?;
    Some(sign.with(|it| it.waiting_percent = share.try_into().unwrap_or(100)))
}
