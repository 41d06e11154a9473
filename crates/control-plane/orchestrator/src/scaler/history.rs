//! Decides the replicas from the recent load: out within seconds, in only after minutes.

use std::collections::VecDeque;
use std::time::{Duration, SystemTime};

use super::samples::Need;
use crate::options::scale::Scale;

/// A load of up to this multiple of the target is no reason for more tasks.
const TOLERANCE: f64 = 1.1;
/// After a scale-in, the tasks have at most this part of the target. The gap to [`TOLERANCE`] prevents flapping.
const HEADROOM: f64 = 0.8;
/// How long the load must be too high. Reports take up to 5 s more to show it.
const BREACH: Duration = Duration::from_secs(5);
/// A scale-in leaves enough tasks for the highest load of this time.
const WINDOW: Duration = Duration::from_secs(5 * 60);
/// If parts of the load are unknown for longer, the window begins again.
const GAP_MAX: Duration = Duration::from_secs(30);
/// A scale-out doubles the replicas at most, or adds this many. So the next one sees whether it has helped.
const STEP_MIN: u64 = 4;

/// What the load has needed recently.
#[derive(Debug, Default)]
pub(super) struct History {
    /// The replicas at the last decision.
    replicas: u64,
    /// Since when the load is too high, and the least that it has needed since.
    breach: Option<(SystemTime, f64)>,
    /// The first and the last time of the period in which the load is known.
    known: Option<(SystemTime, SystemTime)>,
    /// The replicas that were needed within the window. Each entry is newer and lower than the one before.
    peaks: VecDeque<(SystemTime, u64)>,
}

impl History {
    /// Records the load, and returns the replicas if they must change.
    pub(super) fn decide(
        &mut self,
        now: SystemTime,
        replicas: u64,
        need: &Need,
        scale: &Scale,
    ) -> Option<u64> {
        // Whoever added the tasks, they stay for a window.
        if std::mem::replace(&mut self.replicas, replicas) < replicas {
            (self.breach, self.known) = (None, None);
        }
        let more = self.out(now, need).map(|more| more.min(scale.max));
        let fewer = self.inward(now, need).map(|fewer| fewer.max(scale.min));
        more.filter(|more| *more > replicas).or(fewer.filter(|fewer| *fewer < replicas))
    }

    fn out(&mut self, now: SystemTime, need: &Need) -> Option<u64> {
        let (since, least) = self.breach.take().unwrap_or((now, need.tasks));
        if need.tasks <= self.replicas as f64 * TOLERANCE {
            return None;
        }
        let least = least.min(need.tasks);
        if now < since + BREACH {
            self.breach = Some((since, least));
            return None;
        }
        let most = self.replicas.saturating_add(self.replicas.max(STEP_MIN));
        Some((least.ceil() as u64).min(most))
    }

    fn inward(&mut self, now: SystemTime, need: &Need) -> Option<u64> {
        let needed = (need.tasks / HEADROOM).ceil() as u64;
        self.peaks.retain(|(at, peak)| *peak > needed && now < *at + WINDOW);
        self.peaks.push_back((now, needed));
        if !need.is_complete {
            return None;
        }
        let known = self.known.filter(|(_, last)| now <= *last + GAP_MAX);
        let since = known.map_or(now, |(since, _)| since);
        self.known = Some((since, now));
        self.peaks.front().map(|(_, peak)| *peak).filter(|_| now >= since + WINDOW)
    }
}
