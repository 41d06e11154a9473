//! Decides which backends of a service share the next request: the nearest ones, unless a distant one would clearly
//! answer sooner. If all are equally near, all share it. This module reads no clock.

mod record;
#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

pub(crate) use record::{Outcome, Record};

/// A smaller difference between round trips does not matter to a client. A local network stays well below it.
const MARGIN: Duration = Duration::from_millis(5);
/// A near backend gives way once it takes this many times as long as a distant one, and the trip there on top.
const SLOWER: u32 = 2;
/// The wait for a backend that fails, or has too many requests.
const NEVER: Duration = Duration::MAX;
/// A near backend that has given way is tried again after this many requests at the earliest.
const NEAR_RETRY_TURNS: usize = 8;
/// Likewise for a distant one, for each of the service's backends. So if a service is slow everywhere, one request in this
/// many travels to see whether that is still so.
const FAR_RETRY_TURNS: usize = 20;

/// When a backend is chosen.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    pub(crate) time: Instant,
    /// Counts the choices of a service, so that rare requests don't all become retries.
    pub(crate) turn: usize,
}

/// What to do for a request. The numbers are indices of the records.
pub(crate) struct Choice {
    /// The backends that take turns.
    pub(crate) candidates: Vec<usize>,
    /// A backend that seems distant, and should be measured again.
    pub(crate) probe: Option<usize>,
}

/// There is a candidate if there is a record.
pub(crate) fn among(records: &[Record], now: Moment) -> Choice {
    // A backend counts as near until its first connection has measured it.
    let nearest = records.iter().filter_map(Record::distance).min().unwrap_or_default();
    let distance = |index: &usize| records[*index].distance().unwrap_or(nearest);
    let is_far = |index: &usize| distance(index) > reach(nearest);
    let wait = |index: &usize| {
        let record = &records[*index];
        if is_far(index) {
            record.wait(record.latest_wait(), now, FAR_RETRY_TURNS * records.len())
        } else {
            record.wait(record.proven_wait(), now, NEAR_RETRY_TURNS)
        }
    };
    let all = 0..records.len();
    let far = all.clone().filter(is_far);
    let probe = far.clone().find(|index| records[*index].is_probe_due(now.time));
    let offers = far.map(|it| wait(&it).saturating_mul(SLOWER).saturating_add(distance(&it)));
    let Some(limit) = offers.min().map(reach) else {
        return Choice { candidates: all.collect(), probe };
    };
    let is_fit = |index: &usize| wait(index).saturating_add(distance(index)) < limit;
    let mut candidates: Vec<_> = all.clone().filter(is_fit).collect();
    match candidates.iter().map(distance).min() {
        Some(least) => candidates.retain(|index| distance(index) <= reach(least)),
        None => candidates.extend(all),
    }
    Choice { candidates, probe }
}

/// The longest time that counts as the same.
fn reach(time: Duration) -> Duration {
    time.saturating_add(MARGIN.max(time / 4))
}
