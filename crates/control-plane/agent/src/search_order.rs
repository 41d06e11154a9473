//! Decides when to ask each manager during a search, without I/O.
//!
//! The manager most likely to answer comes first. Each of the others follows shortly after, whether or not the earlier
//! ones have answered. So a dead manager only costs a short delay, and if the first one answers at once, the others are
//! not asked.

use std::time::Duration;

use swarm_base::Backoff;
use tokio::time::Instant;

/// How long a manager has to answer before the next one is asked too.
const NEXT_AFTER: Duration = Duration::from_millis(200);
/// The delay after a manager could not be used. It doubles up to [`PAUSE_MAX`] with each failure.
pub(crate) const PAUSE_FIRST: Duration = Duration::from_millis(100);
/// Short enough that nodes find a new leader soon after its election. Delays are random, so that nodes don't all ask at
/// once.
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The schedule of one manager.
#[derive(Debug, Clone)]
struct Schedule {
    /// When to ask it next. None while a query is running.
    due: Option<Instant>,
    asked_at: Instant,
    failures: u32,
    backs_off: bool,
}

/// The schedules of all managers, most promising first. Each manager gets one query at a time.
#[derive(Debug, Clone)]
pub(crate) struct SearchOrder(Vec<Schedule>);

impl SearchOrder {
    pub(crate) fn new(managers: usize, now: Instant) -> Self {
        let moments = (0..).map(|number| now + NEXT_AFTER * number);
        Self(
            moments
                .take(managers)
                .map(|at| Schedule { due: Some(at), asked_at: at, failures: 0, backs_off: true })
                .collect(),
        )
    }

    /// Keeps all pauses short.
    pub(crate) fn disable_backoff(&mut self) {
        self.0.iter_mut().for_each(|schedule| schedule.backs_off = false);
    }

    /// The next manager to ask, if one is due. It counts as being asked from now on.
    pub(crate) fn take(&mut self, now: Instant) -> Option<usize> {
        let is_due = |schedule: &Schedule| schedule.due.is_some_and(|at| at <= now);
        let index = self.0.iter().position(is_due)?;
        (self.0[index].due, self.0[index].asked_at) = (None, now);
        Some(index)
    }

    /// When the next manager is due. None while all are being asked.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.0.iter().filter_map(|schedule| schedule.due).min()
    }

    /// Records that this manager could not be used. It is due again after a delay, and the next manager that was not
    /// asked yet is due at once. `chance` is between 0 and 1.
    pub(crate) fn failed(&mut self, index: usize, now: Instant, chance: f64) {
        let schedule = &mut self.0[index];
        // A query that timed out has been a pause already. Another one would delay the return after a partition.
        let has_waited = now.saturating_duration_since(schedule.asked_at) >= PAUSE_MAX;
        let doublings = if has_waited || !schedule.backs_off { 0 } else { schedule.failures };
        let pause = Backoff::new(PAUSE_FIRST, PAUSE_MAX).doubled(doublings);
        schedule.failures += 1;
        schedule.due = Some(now + pause.mul_f64(0.5 + chance / 2.0));
        let unasked =
            self.0.iter_mut().find(|schedule| schedule.failures == 0 && schedule.due.is_some());
        if let Some(next) = unasked {
            next.due = next.due.min(Some(now));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Which manager is asked at which millisecond of the first second. Each one refuses after its given time, or never
    /// answers.
    fn asked(answer_after: &[Option<u64>]) -> Vec<(u64, usize)> {
        let start = Instant::now();
        let mut order = SearchOrder::new(answer_after.len(), start);
        let mut asked = Vec::new();
        let mut answers = Vec::<(u64, usize)>::new();
        for ms in 0..=1000 {
            let now = start + Duration::from_millis(ms);
            for (_, index) in answers.extract_if(.., |(at, _)| *at == ms) {
                order.failed(index, now, 1.0);
            }
            while let Some(index) = order.take(now) {
                asked.push((ms, index));
                answers.extend(answer_after[index].map(|after| (ms + after, index)));
            }
        }
        asked
    }

    #[test]
    fn silent_managers_cost_a_short_delay_and_refusals_none() {
        for (answer_after, expect) in [
            (vec![], vec![]),
            (vec![None, None, None], vec![(0, 0), (200, 1), (400, 2)]),
            (
                vec![Some(10), None, None],
                vec![(0, 0), (10, 1), (110, 0), (120, 2), (320, 0), (730, 0)],
            ),
            (vec![Some(1)], vec![(0, 0), (101, 0), (302, 0), (703, 0)]),
        ] {
            assert_eq!(asked(&answer_after), expect, "{answer_after:?}");
        }
    }

    #[test]
    fn a_manager_that_timed_out_is_asked_again_soon() {
        let mut now = Instant::now();
        let mut order = SearchOrder::new(1, now);
        for _ in 0..10 {
            assert_eq!(order.take(now), Some(0));
            now += PAUSE_MAX * 2;
            order.failed(0, now, 1.0);
            now += PAUSE_FIRST;
        }
    }

    #[test]
    fn pauses_stay_short_without_backoff() {
        let start = Instant::now();
        let mut order = SearchOrder::new(1, start);
        order.disable_backoff();
        (0..10).for_each(|_| order.failed(0, start, 1.0));
        assert_eq!(order.due(), Some(start + PAUSE_FIRST));
    }

    #[test]
    fn pauses_are_bounded_and_vary() {
        let start = Instant::now();
        let mut order = SearchOrder::new(1, start);
        for _ in 0..50 {
            order.failed(0, start, 1.0);
        }
        for (chance, expect) in [(0.0, PAUSE_MAX / 2), (1.0, PAUSE_MAX)] {
            order.failed(0, start, chance);
            assert_eq!(order.due(), Some(start + expect));
        }
    }
}
