//! Decides when a name's certificate is ordered. Times are in milliseconds since 1970.
//!
//! Let's Encrypt allows a name five certificates a week and five failed validations an hour, and an account 300 orders in
//! three hours.

use swarm_proto::proxy::{Issued, NameRecord};

const MINUTE: i64 = 60_000;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;

/// How long an order waits after the last one, after the one before that, and so on.
const ORDER_GAPS: [i64; 4] = [MINUTE / 4, 2 * MINUTE, 15 * MINUTE, HOUR + MINUTE];
const ACCOUNT_ORDERS_MAX: usize = 250;
const ACCOUNT_PERIOD: i64 = 3 * HOUR;
const RETRY_FIRST: i64 = MINUTE / 4;
/// A name may fail once a day for ever without being blocked.
const RETRY_MAX: i64 = DAY;
/// Whatever the authority suggests or the clock says, a week has at most four renewals.
const RENEWAL_GAP: i64 = 2 * DAY;
const ASK_INTERVAL: i64 = 6 * HOUR;
/// The longest period of any limit.
const MEMORY: i64 = 7 * DAY;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    Continue,
    Order,
    /// Asks the authority when to renew (RFC 9773).
    Ask,
}

/// A name's next step, and the time from which it is due.
pub(crate) fn next(record: &NameRecord, directory: &str) -> (i64, Step) {
    let issued = record.issued.as_ref().filter(|it| it.directory == directory);
    let retry_at = record.failures.checked_sub(1).map_or(0, |doublings| {
        // A certificate that is still valid gets several attempts before its end.
        let valid = issued.filter(|it| record.failed_at < it.expires_at);
        let pause_max =
            valid.map_or(RETRY_MAX, |it| (lifetime(it) / 20).clamp(RETRY_FIRST, RETRY_MAX));
        record.failed_at + (RETRY_FIRST << doublings.min(20)).min(pause_max)
    });
    if record.order.as_ref().is_some_and(|order| order.directory == directory) {
        return (retry_at, Step::Continue);
    }
    let allowed_at = record
        .ordered_at
        .iter()
        .rev()
        .zip(ORDER_GAPS)
        .map(|(at, gap)| at + gap)
        .fold(retry_at, i64::max);
    let Some(issued) = issued else { return (allowed_at, Step::Order) };
    let renew_at = issued.renew_at.max(issued.obtained_at + RENEWAL_GAP.min(lifetime(issued) / 3));
    let order = (renew_at.max(allowed_at), Step::Order);
    if record.failures > 0 { order } else { order.min((issued.asked_at + ASK_INTERVAL, Step::Ask)) }
}

/// When to renew: with a third of the lifetime left, or earlier if the authority suggests that.
pub(crate) fn renewal(issued: &Issued, suggested: Option<i64>) -> i64 {
    (issued.obtained_at + lifetime(issued) * 2 / 3).min(suggested.unwrap_or(i64::MAX))
}

pub(crate) fn count_order(record: &mut NameRecord, now: i64) {
    record.ordered_at.retain(|at| now < at + ACCOUNT_PERIOD);
    record.ordered_at.push(now);
}

/// Whether an order has failed for so long that a new one is worth a second certificate.
pub(crate) fn is_order_stuck(record: &NameRecord) -> bool {
    record.ordered_at.last().is_none_or(|at| record.failed_at > at + RENEWAL_GAP)
}

/// Whether the account may place another order.
pub(crate) fn has_room(records: &[NameRecord], now: i64) -> bool {
    records.iter().flat_map(|it| &it.ordered_at).filter(|at| now < *at + ACCOUNT_PERIOD).count()
        < ACCOUNT_ORDERS_MAX
}

/// Whether the record of a name without a route is of no more use.
pub(crate) fn is_spent(record: &NameRecord, now: i64) -> bool {
    let times =
        record.ordered_at.iter().copied().chain(record.issued.as_ref().map(|it| it.expires_at));
    times.fold(record.failed_at, i64::max) + MEMORY < now
}

/// Brings back the times that a leader has stored while its clock was far ahead. Returns whether there were any.
pub(crate) fn rewind(record: &mut NameRecord, now: i64) -> bool {
    let of_issued = record.issued.iter_mut().flat_map(|it| [&mut it.obtained_at, &mut it.asked_at]);
    let times = record.ordered_at.iter_mut().chain([&mut record.failed_at]).chain(of_issued);
    let mut is_changed = false;
    for time in times.filter(|time| **time > now + HOUR) {
        *time = now;
        is_changed = true;
    }
    is_changed
}

/// A certificate that seemed expired on arrival shows a wrong clock, and must not be ordered again at once.
fn lifetime(issued: &Issued) -> i64 {
    Some(issued.expires_at - issued.obtained_at).filter(|it| *it > 0).unwrap_or(3 * RENEWAL_GAP)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The times of the orders within some days. `outcome` changes the record after each.
    fn orders(
        days: i64,
        suggested: Option<i64>,
        outcome: impl Fn(&mut NameRecord, i64),
    ) -> Vec<i64> {
        let mut record = NameRecord::default();
        let mut times = Vec::new();
        while let (now, step) = next(&record, "")
            && now < days * DAY
        {
            if step == Step::Order {
                times.push(now);
                count_order(&mut record, now);
                outcome(&mut record, now);
            }
            if let Some(issued) = &mut record.issued {
                issued.asked_at = now;
                issued.renew_at = renewal(issued, suggested);
            }
        }
        times
    }

    fn issuing(days: i64) -> impl Fn(&mut NameRecord, i64) {
        move |record, now| {
            record.issued =
                Some(Issued { obtained_at: now, expires_at: now + days * DAY, ..Issued::default() })
        }
    }

    #[test]
    fn a_certificate_is_renewed_with_a_third_of_its_lifetime_left() {
        assert_eq!(orders(100, None, issuing(45)), [0, 30 * DAY, 60 * DAY, 90 * DAY]);
        assert_eq!(orders(11, Some(10 * DAY), issuing(45)), [0, 10 * DAY]);
    }

    #[test]
    fn neither_crashes_nor_a_wrong_clock_nor_the_authority_reach_a_limit() {
        for (times, period) in [
            (orders(2, None, |_, _| {}), HOUR),
            (orders(60, None, issuing(-400)), 7 * DAY),
            (orders(60, Some(0), issuing(90)), 7 * DAY),
        ] {
            assert!(
                times.len() > 5 && times.windows(5).all(|five| five[4] - five[0] > period),
                "{times:?}"
            );
        }
    }

    #[test]
    fn a_name_that_keeps_failing_is_tried_daily() {
        let times = orders(365, None, |record, now| {
            record.failures += 1;
            record.failed_at = now;
        });
        assert!((365..385).contains(&times.len()), "{}", times.len());
    }

    #[test]
    fn a_failure_under_a_clock_that_was_ahead_does_not_block_the_name() {
        let mut record = NameRecord {
            ordered_at: vec![900 * DAY],
            failures: 1,
            failed_at: 900 * DAY,
            ..NameRecord::default()
        };
        assert!(rewind(&mut record, DAY));
        assert_eq!(next(&record, ""), (DAY + RETRY_FIRST, Step::Order));
    }
}
