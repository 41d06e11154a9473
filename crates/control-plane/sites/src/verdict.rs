//! Records in a stack's latest release whether its sites work.
//!
//! A release ends when its tasks serve, but only visitors show whether its sites do, and they may come hours later.
//!
//! 1. A site works once it has no trouble, and nearly all recent requests got a good answer. That verdict is final, since
//!    a later outage is no fault of the version.
//! 2. Until then, it fails if it has a trouble that has cost most requests their answer since the release's end.
//! 3. Nothing is recorded once the stack runs something else, through another release or a change by hand.

use std::time::{Duration, SystemTime};

use swarm_orchestrator::release::{self, history};
use swarm_proto::releases::Release;
use swarm_proto::releases::release::State;
use swarm_proto::reports::{Outcomes, SiteTrouble};
use swarm_proto::timestamp::unix_ms;
use swarm_store::{Error, Transaction, releases};

/// Fewer good answers may be chance.
const GOOD_MIN: u32 = 3;

/// What visitors have met.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Works,
    Fails,
}

/// A verdict that a release's record lacks.
#[derive(Clone, PartialEq, Eq)]
pub struct SiteVerdict {
    pub(crate) stack: String,
    pub(crate) number: u64,
    pub(crate) route: String,
    pub(crate) verdict: Verdict,
}

/// Whether the record of a release may still get a verdict on this route.
pub(crate) fn is_open(release: &Release, route: &String) -> bool {
    release.state() == State::Deployed && !release.working_sites.contains(route)
}

/// The verdict that an open record lacks. `served` is a proxy's sample, if that proxy has just seen a good answer.
pub(crate) fn judge(
    release: &Release,
    route: &String,
    trouble: Option<&SiteTrouble>,
    served: Option<Outcomes>,
    now: SystemTime,
) -> Option<Verdict> {
    let Some(trouble) = trouble else {
        let works = |it: &Outcomes| it.good >= GOOD_MIN && it.failures() <= it.requests() / 10;
        return served.filter(works).map(|_| Verdict::Works);
    };
    let last_failure = now.checked_sub(Duration::from_millis(trouble.last_age_ms))?;
    let fails =
        unix_ms(last_failure) >= release.ended_ms && trouble.outcomes?.are_mostly_unanswered();
    (fails && !release.failing_sites.contains(route)).then_some(Verdict::Fails)
}

impl SiteVerdict {
    /// Does nothing if the stack no longer runs the release.
    pub fn record(self, transaction: &mut Transaction<'_>) -> Result<(), Error> {
        let latest = releases::latest(transaction, &self.stack).filter(|release| {
            release.number == self.number
                && is_open(release, &self.route)
                && history::is_in_effect(transaction, release)
        });
        let Some(mut latest) = latest else { return Ok(()) };
        latest.failing_sites.retain(|route| *route != self.route);
        match self.verdict {
            Verdict::Works => latest.working_sites.push(self.route),
            Verdict::Fails => latest.failing_sites.push(self.route),
        }
        release::put(transaction, &latest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENDED_MS: u64 = 1_000_000;

    /// The verdict a minute after the release's end. A trouble has its errors, good answers and the age of its last error.
    fn verdict(trouble: Option<(u32, u32, u64)>, served: Option<(u32, u32)>) -> Option<Verdict> {
        let outcomes = |errors, good| Outcomes { good, errors, ..Outcomes::default() };
        let trouble = trouble.map(|(errors, good, seconds)| SiteTrouble {
            outcomes: Some(outcomes(errors, good)),
            last_age_ms: seconds * 1000,
            ..SiteTrouble::default()
        });
        let release = Release { ended_ms: ENDED_MS.cast_signed(), ..Release::default() };
        let now = SystemTime::UNIX_EPOCH + Duration::from_millis(ENDED_MS + 60_000);
        let served = served.map(|(errors, good)| outcomes(errors, good));
        judge(&release, &"a.test".to_owned(), trouble.as_ref(), served, now)
    }

    #[test]
    fn a_site_works_only_on_fresh_and_clear_evidence() {
        assert_eq!(verdict(None, Some((1, 19))), Some(Verdict::Works));
        assert_eq!(verdict(None, None), None);
        assert_eq!(verdict(None, Some((0, 2))), None);
        assert_eq!(verdict(None, Some((4, 16))), None);
        assert_eq!(verdict(Some((6, 14, 1)), Some((0, 20))), None, "another proxy has a trouble");
    }

    #[test]
    fn only_an_outage_since_the_release_counts_against_it() {
        assert_eq!(verdict(Some((10, 10, 59)), None), Some(Verdict::Fails));
        assert_eq!(verdict(Some((20, 0, 61)), None), None);
        assert_eq!(verdict(Some((6, 14, 1)), None), None);
    }
}
