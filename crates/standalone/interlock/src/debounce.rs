//! Pure: decides when to act on hints. A burst of hints causes one update, and many bursts cause few reloads, because
//! each reload leaves an old HAProxy worker running until its connections end.

use std::time::{Duration, Instant};

/// An update waits until there was no new hint for this long,
const QUIET: Duration = Duration::from_millis(200);
/// but no hint waits longer than this.
const LONGEST: Duration = Duration::from_secs(1);
/// This many reloads may follow each other quickly,
const BURST: u32 = 3;
/// and then one per this interval.
const REFILL: Duration = Duration::from_secs(3);

/// The pending hints and the recent reloads.
#[derive(Debug, Clone)]
pub(crate) struct Debounce {
    /// The first and the last pending hint.
    waiting: Option<(Instant, Instant)>,
    /// When the last reload so far no longer counts, if each counts for [`REFILL`].
    spent_until: Instant,
}

impl Debounce {
    pub(crate) fn new(now: Instant) -> Self {
        Self { waiting: None, spent_until: now }
    }

    /// Records that something may have changed.
    pub(crate) fn hint(&mut self, now: Instant) {
        let first = self.waiting.map_or(now, |(first, _)| first);
        self.waiting = Some((first, now));
    }

    /// When to update; `None` if there is no pending hint.
    pub(crate) fn due(&self) -> Option<Instant> {
        let (first, last) = self.waiting?;
        let quiet_at = (last + QUIET).min(first + LONGEST);
        let credit = REFILL * (BURST - 1);
        let allowed_at = self.spent_until.checked_sub(credit).unwrap_or(quiet_at);
        Some(quiet_at.max(allowed_at))
    }

    /// Clears the pending hints, because an update starts now.
    pub(crate) fn updating(&mut self) {
        self.waiting = None;
    }

    /// Records that the update caused a reload.
    pub(crate) fn reloaded(&mut self, now: Instant) {
        self.spent_until = self.spent_until.max(now) + REFILL;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The times of reloads, in milliseconds, for hints at the given times, if every update finds a change.
    fn reloads(hints: impl IntoIterator<Item = u64>) -> Vec<u64> {
        let begin = Instant::now();
        let at = |millis| begin + Duration::from_millis(millis);
        let mut debounce = Debounce::new(begin);
        let mut hints = hints.into_iter().peekable();
        let mut done = Vec::new();
        loop {
            let due = debounce.due();
            match hints.peek().copied() {
                Some(hint) if due.is_none_or(|due| at(hint) <= due) => {
                    debounce.hint(at(hint));
                    hints.next();
                }
                _ => {
                    let Some(due) = due else { return done };
                    debounce.updating();
                    debounce.reloaded(due);
                    done.push(u64::try_from((due - begin).as_millis()).expect("short"));
                }
            }
        }
    }

    #[test]
    fn a_single_change_is_applied_quickly() {
        assert_eq!(reloads([1000]), [1200]);
        assert_eq!(reloads([1000, 5000, 60_000]), [1200, 5200, 60_200]);
    }

    #[test]
    fn bursts_cause_few_reloads() {
        assert_eq!(reloads((0..100).map(|hint| hint * 5)), [695]);
        // A hundred containers that start one after the other within half a minute.
        let slow = reloads((0..100).map(|hint| hint * 300));
        assert_eq!(slow.len(), 13, "{slow:?}");
        assert!(slow.last().is_some_and(|last| *last < 33_000), "{slow:?}");
    }
}
