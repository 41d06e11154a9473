//! What a process uses, and when releasing some of it is worth the time.

use std::fs;

/// Trimming takes milliseconds, so it happens at most once in this many observations.
const TRIM_PAUSE: u32 = 10;
/// A heap is trimmed when it has grown by a sixteenth, or by this much.
const GROWTH_KB_MAX: u64 = 32 << 10;
/// A process is idle if it has used at most this many hundredths of a second since the last observation.
const IDLE_TICKS_MAX: u64 = 2;

#[derive(Debug, Clone, Copy)]
pub(super) struct Usage {
    /// Resident memory without files.
    pub(super) heap_kb: u64,
    /// Resident pages of the executable and its libraries.
    code_kb: u64,
    /// All processor time so far, in hundredths of a second.
    ticks: u64,
}

impl Usage {
    pub(super) fn read() -> Option<Self> {
        let status = fs::read_to_string("/proc/self/status").ok()?;
        let kb = |name| {
            let line = status.lines().find_map(|line| line.strip_prefix(name))?;
            line.trim().trim_end_matches("kB").trim().parse().ok()
        };
        // The times are fields 14 and 15 of proc_pid_stat(5). The second field is a name, which may contain anything.
        let stat = fs::read_to_string("/proc/self/stat").ok()?;
        let times = stat.rsplit_once(')')?.1.split_ascii_whitespace().skip(11).take(2);
        let ticks = times.map(|time| time.parse::<u64>().ok()).sum::<Option<u64>>()?;
        Some(Self { heap_kb: kb("RssAnon:")?, code_kb: kb("RssFile:")?, ticks })
    }
}

/// What to return to the kernel now.
#[derive(Debug, Clone, Copy)]
pub(super) struct Release {
    pub(super) heap: bool,
    pub(super) code: bool,
}

#[derive(Debug, Default)]
pub(super) struct Watch {
    ticks: u64,
    /// The smallest heap that was seen since the last trim.
    least_heap_kb: Option<u64>,
    /// The observations until the next trim is allowed.
    pause: u32,
    /// The last trim followed growth, so it may have come before that memory was freed. Freeing changes no size.
    needs_second_trim: bool,
    code: Code,
}

#[derive(Debug, Default, Clone, Copy)]
enum Code {
    /// The process has worked, and may have mapped code that it does not need again.
    #[default]
    Used,
    /// The next observation shows what the idle process needs, unless it does work that is too short to notice.
    Released,
    /// The first observation showed `kb`. A second one follows in case of such work, and the smaller size counts.
    ReleasedAgain {
        kb: u64,
    },
    Resting {
        kb: u64,
    },
}

impl Watch {
    pub(super) fn observe(&mut self, usage: Usage) -> Release {
        Release { heap: self.observe_heap(usage.heap_kb), code: self.observe_code(usage) }
    }

    fn observe_heap(&mut self, kb: u64) -> bool {
        let least = self.least_heap_kb.map_or(kb, |least| least.min(kb));
        self.pause = self.pause.saturating_sub(1);
        let has_grown = kb > least + (least / 16).min(GROWTH_KB_MAX);
        let is_due = self.pause == 0 && (has_grown || self.needs_second_trim);
        self.least_heap_kb = (!is_due).then_some(least);
        if is_due {
            self.pause = TRIM_PAUSE;
            self.needs_second_trim = has_grown;
        }
        is_due
    }

    /// A busy process keeps its code, since it would map the same pages again at once.
    fn observe_code(&mut self, usage: Usage) -> bool {
        let earlier = std::mem::replace(&mut self.ticks, usage.ticks);
        self.code = match self.code {
            _ if usage.ticks > earlier + IDLE_TICKS_MAX => Code::Used,
            Code::Used => Code::Released,
            Code::Released => Code::ReleasedAgain { kb: usage.code_kb },
            Code::ReleasedAgain { kb } => Code::Resting { kb: kb.min(usage.code_kb) },
            Code::Resting { kb } if usage.code_kb > kb + kb / 2 => Code::Released,
            resting @ Code::Resting { .. } => resting,
        };
        matches!(self.code, Code::Released | Code::ReleasedAgain { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_is_released_when_the_work_is_over() {
        let mut watch = Watch::default();
        for (ticks, code_kb, expected) in [
            (50, 30_000, false),
            (90, 33_000, false),
            (91, 33_000, true),
            (91, 10_000, true),
            (91, 10_000, false),
            (92, 12_000, false),
            // Work that was too short to notice.
            (93, 20_000, true),
            (93, 10_000, true),
            (93, 10_000, false),
        ] {
            let release = watch.observe(Usage { heap_kb: 5000, code_kb, ticks });
            assert_eq!((release.code, release.heap), (expected, false), "{ticks} {code_kb}");
        }
    }

    #[test]
    fn the_code_of_short_work_is_released_whenever_that_work_happens() {
        for work_at in 0..6 {
            let mut watch = Watch::default();
            let mut code_kb = 20_000;
            for step in 0..10 {
                if step == work_at {
                    code_kb = 28_000;
                }
                if watch.observe_code(Usage { heap_kb: 5000, code_kb, ticks: 0 }) {
                    code_kb = 10_000;
                }
            }
            assert_eq!(code_kb, 10_000, "work before observation {work_at}");
        }
    }

    #[test]
    fn a_trim_at_a_peak_is_followed_by_one_more() {
        let mut watch = Watch::default();
        watch.observe_heap(10_000);
        let trims = (1..50).filter(|_| watch.observe_heap(500_000));
        assert_eq!(trims.collect::<Vec<_>>(), [1, 11]);
    }

    #[test]
    fn a_growing_heap_is_trimmed_with_pauses() {
        let mut watch = Watch::default();
        let mut trims = |step: &u64| watch.observe_heap(10_000 + step * 1000);
        assert_eq!((0..25).filter(&mut trims).collect::<Vec<_>>(), [1, 11, 21]);
    }
}
