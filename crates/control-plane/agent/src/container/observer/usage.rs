//! How much of its processors, memory and disk the machine uses. The figures move in steps, so that a steady node has
//! nothing to report.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use swarm_files::space::Space;
use swarm_proto::reports::Usage;

use crate::container::host::meminfo_bytes;

const INTERVAL: Duration = Duration::from_secs(30);
const PROCESSOR_STEP_PERCENT: u32 = 5;
const ROOM_STEP_PERCENT: u64 = 2;

#[derive(Default)]
pub(super) struct Meter {
    next_reading: Option<Instant>,
    ticks: Option<Ticks>,
    shown: Option<Usage>,
}

/// The time of all processors since the machine's start.
#[derive(Clone, Copy)]
struct Ticks {
    all: u64,
    idle: u64,
}

impl Meter {
    pub(super) fn read(&mut self, now: Instant, data_root: &Path) -> Option<Usage> {
        if self.next_reading.is_some_and(|due| now < due) {
            return self.shown;
        }
        // The first reading has no figure for the processors, so the second one follows soon.
        self.next_reading = self.shown.map(|_| now + INTERVAL);
        let before = std::mem::replace(&mut self.ticks, Ticks::read());
        let meminfo = fs::read_to_string("/proc/meminfo").unwrap_or_default();
        let memory = |key| meminfo_bytes(&meminfo, key).unsigned_abs();
        let space = Space::at(data_root).unwrap_or_default();
        let usage = Usage {
            processor_percent: self
                .ticks
                .zip(before)
                .and_then(|(now, before)| now.busy_percent_since(before)),
            memory_used_bytes: memory("MemTotal:").saturating_sub(memory("MemAvailable:")),
            memory_bytes: memory("MemTotal:"),
            disk_used_bytes: space.used_bytes,
            disk_bytes: space.used_bytes.saturating_add(space.free_bytes),
        };
        if self.shown.is_none_or(|shown| differ(shown, usage)) {
            self.shown = Some(usage);
        }
        self.shown
    }
}

impl Ticks {
    fn read() -> Option<Self> {
        let stat = fs::read_to_string("/proc/stat").ok()?;
        // In proc_stat(5), `idle` and `iowait` are the fourth and fifth time. The first eight contain the later ones.
        let times: Vec<u64> =
            stat.split_ascii_whitespace().skip(1).take(8).map_while(|it| it.parse().ok()).collect();
        Some(Self { all: times.iter().sum(), idle: times.get(3..5)?.iter().sum() })
    }

    fn busy_percent_since(self, before: Self) -> Option<u32> {
        let all = self.all.checked_sub(before.all)?;
        let busy = all.saturating_sub(self.idle.saturating_sub(before.idle));
        (busy * 100).checked_div(all)?.try_into().ok()
    }
}

fn differ(old: Usage, new: Usage) -> bool {
    let percents = |it: Usage| {
        [(it.memory_used_bytes, it.memory_bytes), (it.disk_used_bytes, it.disk_bytes)]
            .map(|(used, all)| used / (all / 100).max(1))
    };
    let has_other_load = match (old.processor_percent, new.processor_percent) {
        (Some(old), Some(new)) => old.abs_diff(new) >= PROCESSOR_STEP_PERCENT,
        (old, new) => old != new,
    };
    has_other_load
        || percents(old)
            .into_iter()
            .zip(percents(new))
            .any(|(old, new)| old.abs_diff(new) >= ROOM_STEP_PERCENT)
}
