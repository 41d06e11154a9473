//! Records in a stack's latest release whether its sites work.
//!
//! A release ends when its tasks serve, but only visitors show whether its sites do, and they may come hours later.
//!
//! 1. A site works if it has no trouble, and nearly all recent requests got a good answer.
//! 2. It fails if it has a trouble that has cost most requests their answer. A trouble from before the release counts too,
//!    since nothing has shown that the release cures it.
//! 3. Once a site has worked, an outage is no fault of the version, unless it begins during a new version's [`TRIAL`]. The
//!    first good answers may only have been those to a monitor.
//! 4. Nothing is recorded once the stack runs something else, through another release or a change by hand. Nor does
//!    a service count that somebody has added to the stack by hand.
//! 5. A trouble does not count if a service was changed after the release, and no request has failed since. It may be
//!    that of a change by hand which somebody has undone.

use std::time::{Duration, SystemTime};

use swarm_orchestrator::release::{self, history, service_in};
use swarm_proto::releases::Release;
use swarm_proto::releases::release::State;
use swarm_proto::reports::{Outcomes, SiteTrouble};
use swarm_proto::stack::STACK_LABEL;
use swarm_proto::timestamp::{to_system_time, unix_ms};
use swarm_proto::v1::Service;
use swarm_store::{Error, Tables, Transaction, releases};

/// Fewer good answers may be chance.
const GOOD_MIN: u32 = 3;
/// `swarm status` suspects an update for as long.
const TRIAL: Duration = Duration::from_hours(1);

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
    pub(crate) service: String,
    pub(crate) route: String,
    pub(crate) verdict: Verdict,
}

/// Whether the record of a release may still get a verdict on this route.
pub(crate) fn is_open(release: &Release, route: &String, now: SystemTime) -> bool {
    release.state() == State::Deployed
        && (!release.working_sites.contains(route) || is_on_trial(release, now))
}

fn is_on_trial(release: &Release, now: SystemTime) -> bool {
    let is_new_version = !release.is_repetition && release.rollback_to == 0;
    is_new_version && now.checked_sub(TRIAL).is_none_or(|then| unix_ms(then) < release.ended_ms)
}

/// The verdict that an open record lacks. `served` is a proxy's sample, if that proxy has just seen a good answer.
pub(crate) fn judge(
    release: &Release,
    route: &String,
    trouble: Option<&SiteTrouble>,
    served: Option<Outcomes>,
) -> Option<Verdict> {
    let Some(trouble) = trouble else {
        let works =
            served.is_some_and(|it| it.good >= GOOD_MIN && it.failures() <= it.requests() / 10);
        return (works && !release.working_sites.contains(route)).then_some(Verdict::Works);
    };
    let fails = trouble.outcomes?.are_mostly_unanswered();
    (fails && !release.failing_sites.contains(route)).then_some(Verdict::Fails)
}

/// Whether a service of the stack was changed after both the release and the trouble's last failure.
pub(crate) fn is_outdated(
    tables: &Tables,
    release: &Release,
    trouble: &SiteTrouble,
    now: SystemTime,
) -> bool {
    let failed_ms = unix_ms(now).saturating_sub_unsigned(trouble.last_age_ms);
    let is_own = |service: &Service| {
        service.annotations().and_then(|it| it.labels.get(STACK_LABEL)) == Some(&release.stack)
    };
    let own = tables.iter::<Service>().filter(|service| is_own(service));
    let mut changes = own.filter_map(|service| service.meta.as_ref()?.updated_at.as_ref());
    changes.any(|at| unix_ms(to_system_time(at)) > failed_ms.max(release.ended_ms))
}

impl SiteVerdict {
    /// Does nothing if the stack no longer runs the release, or if the service is no part of it.
    pub fn record(self, transaction: &mut Transaction<'_>) -> Result<(), Error> {
        let latest = releases::latest(transaction, &self.stack).filter(|release| {
            release.number == self.number
                && is_open(release, &self.route, transaction.now())
                && releases::content(transaction, &self.stack, self.number).is_some_and(|content| {
                    service_in(&content, &self.service).is_some()
                        && history::is_in_effect(transaction, &content)
                })
        });
        let Some(mut latest) = latest else { return Ok(()) };
        latest.working_sites.retain(|route| *route != self.route);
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

    /// The arguments are pairs of errors and good answers.
    fn verdict(trouble: Option<(u32, u32)>, served: Option<(u32, u32)>) -> Option<Verdict> {
        let outcomes = |(errors, good)| Outcomes { good, errors, ..Outcomes::default() };
        let trouble = trouble
            .map(|it| SiteTrouble { outcomes: Some(outcomes(it)), ..SiteTrouble::default() });
        judge(&Release::default(), &"a.test".to_owned(), trouble.as_ref(), served.map(outcomes))
    }

    #[test]
    fn a_verdict_needs_clear_evidence() {
        assert_eq!(verdict(None, Some((1, 19))), Some(Verdict::Works));
        assert_eq!(verdict(None, None), None);
        assert_eq!(verdict(None, Some((0, 2))), None);
        assert_eq!(verdict(None, Some((4, 16))), None);
        assert_eq!(verdict(Some((6, 14)), Some((0, 20))), None, "another proxy has a trouble");
        assert_eq!(verdict(Some((10, 10)), None), Some(Verdict::Fails));
    }

    #[test]
    fn a_site_that_has_worked_can_break_only_a_young_new_version() {
        let route = "a.test".to_owned();
        let unvisited = Release { state: State::Deployed.into(), ..Release::default() };
        let new = Release { working_sites: vec![route.clone()], ..unvisited.clone() };
        for (release, minutes, expected) in [
            (unvisited, 600, true),
            (new.clone(), 59, true),
            (new.clone(), 61, false),
            (Release { is_repetition: true, ..new.clone() }, 1, false),
            (Release { rollback_to: 1, ..new }, 1, false),
        ] {
            let ended = SystemTime::UNIX_EPOCH + Duration::from_hours(1000);
            let release = Release { ended_ms: unix_ms(ended), ..release };
            let now = ended + Duration::from_mins(minutes);
            assert_eq!(is_open(&release, &route, now), expected, "{release:?} after {minutes} min");
        }
    }
}
