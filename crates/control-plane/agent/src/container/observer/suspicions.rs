//! Tells faults that last from those of a moment. Pure.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::{Duration, Instant};

use super::FAULTS_MAX;

/// A node that has died is down by then, and one that has started has set up its networks.
const CONFIRMED_AFTER: Duration = Duration::from_secs(10);
/// A confirmed fault that returns within this time has not ended. A stock engine behind a firewall seems to be back for a
/// moment whenever it calls.
const ENDED_AFTER: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(super) struct Suspicions<T>(HashMap<T, Seen>);

struct Seen {
    first: Instant,
    last: Instant,
}

impl Seen {
    fn is_confirmed(&self) -> bool {
        self.last >= self.first + CONFIRMED_AFTER
    }
}

impl<T: Clone + Eq + Hash> Suspicions<T> {
    /// Takes the present faults, and returns those of them that have lasted.
    pub(super) fn confirm(&mut self, now: Instant, present: Vec<T>) -> Vec<T> {
        for fault in &present {
            self.0.entry(fault.clone()).or_insert(Seen { first: now, last: now }).last = now;
        }
        self.0.retain(|_, seen| {
            seen.last == now || (seen.is_confirmed() && now < seen.last + ENDED_AFTER)
        });
        present.into_iter().filter(|fault| self.0[fault].is_confirmed()).take(FAULTS_MAX).collect()
    }

    /// Whether a fault has only just begun or ended.
    pub(super) fn has_unconfirmed(&self, now: Instant) -> bool {
        self.0.values().any(|seen| !seen.is_confirmed() || seen.last < now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The looks are 5 s apart. Each finds the fault (`x`) or not, and reports it (`x`), doubts (`?`) or is calm.
    #[test]
    fn a_fault_must_last_once_and_its_end_must_last_too() {
        let start = Instant::now();
        let mut suspicions = Suspicions::default();
        let reports = "xx.xxx.x...x".chars().zip(0..).map(|(found, look)| {
            let now = start + Duration::from_secs(5 * look);
            match suspicions.confirm(now, Vec::from_iter((found == 'x').then_some('x')))[..] {
                [fault] => fault,
                _ if suspicions.has_unconfirmed(now) => '?',
                _ => '.',
            }
        });
        assert_eq!(reports.collect::<String>(), "??.??x?x??.?");
    }
}
