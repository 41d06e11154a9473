//! Judges upstream servers by the queries that containers send anyway. This module reads no clock.
//!
//! One dead zone looks like a dead server to a container that asks for nothing else. So after a failure, the servers are
//! also asked for the root zone, which each of them knows.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::protocol::{Asker, Upstream};

/// The name of the root zone.
pub(crate) const ROOT: &str = "";
/// An answer that takes longer is late.
pub(crate) const LATE: Duration = Duration::from_secs(1);
const KEPT: usize = 32;
const RECENT: Duration = Duration::from_mins(10);
/// So many bad lookups, over at least this time, are more than a bad moment. As many good ones in a row end a fault.
const LOOKUPS_MIN: usize = 4;
const MOMENT: Duration = Duration::from_secs(5);
/// So many zones don't die together.
const ZONES_MIN: usize = 3;
const CONTROL_PAUSE: Duration = Duration::from_secs(5);
/// A task that exits for lack of names needs this long to return.
const UNUSED_MAX: Duration = Duration::from_mins(1);
const NAMED_MAX: usize = 8;

/// What a server has done with a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Conduct {
    /// It has answered in time, perhaps that the name does not exist.
    Answered,
    /// It has answered after more than a second.
    Late,
    /// It has not answered.
    Silent,
    /// There is no route to it, or nothing listens there.
    Unreachable,
    /// It has answered with `SERVFAIL`.
    Failed,
    /// It has answered with `REFUSED`.
    Refused,
}

/// A list of upstream servers that fails its containers.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Fault {
    /// Those that were asked in the last bad lookup.
    pub servers: Vec<(IpAddr, Conduct)>,
    /// The number of recent lookups.
    pub lookups: usize,
    /// Those without an answer.
    pub failed: usize,
    /// Those with a late answer.
    pub late: usize,
    /// The mean time of the late ones.
    pub wait: Duration,
    /// Some of the names.
    pub names: Vec<String>,
    /// Some of those who have asked for them.
    pub askers: Vec<Asker>,
}

/// A query that was forwarded.
pub(crate) struct Lookup {
    pub(crate) name: String,
    pub(crate) asker: Asker,
    pub(crate) servers: Vec<(IpAddr, Conduct)>,
    pub(crate) wait: Duration,
    pub(crate) ended: Instant,
}

/// By list of servers.
#[derive(Default)]
pub(crate) struct Tallies(Vec<(Vec<Upstream>, Tally)>);

#[derive(Default)]
struct Tally {
    lookups: VecDeque<Lookup>,
    controlled_at: Option<Instant>,
    /// Whether the last two queries for the root zone were good, the latest first.
    controls: [Option<bool>; 2],
    /// What the servers did with the last of them, if that was bad. A dead zone can't have caused it.
    bad_control: Option<Vec<(IpAddr, Conduct)>>,
    fault: Option<Fault>,
}

impl Conduct {
    /// What follows the server's address in a sentence. Empty if it has done nothing wrong.
    pub fn fault(self) -> &'static str {
        match self {
            Self::Answered => "",
            Self::Late => "answers slowly",
            Self::Silent => "does not answer",
            Self::Unreachable => "can't be reached",
            Self::Failed => "answers with SERVFAIL",
            Self::Refused => "refuses the queries",
        }
    }
}

impl Lookup {
    fn is_answered(&self) -> bool {
        matches!(self.servers.last(), Some((_, Conduct::Answered | Conduct::Late)))
    }

    fn is_good(&self) -> bool {
        self.is_answered() && self.wait <= LATE
    }

    fn zone(&self) -> &str {
        self.name.rmatch_indices('.').nth(1).map_or(&self.name, |(at, _)| &self.name[at + 1..])
    }
}

/// Whether a name may be meant for the world outside. The others are those of services that don't exist yet, and addresses.
pub(crate) fn is_foreign(name: &str, search: &[String]) -> bool {
    let stems = search
        .iter()
        .filter_map(|it| name.strip_suffix(it.trim_end_matches('.'))?.strip_suffix('.'));
    let is_local = |stem: &str| !stem.trim_prefix("tasks.").contains('.');
    !name.ends_with(".arpa") && !stems.chain([name]).any(is_local)
}

impl Tallies {
    /// Returns whether the servers should now be asked for the root zone.
    pub(crate) fn add(&mut self, upstreams: &[Upstream], lookup: Lookup) -> bool {
        let known = self.0.iter().position(|(list, _)| list == upstreams);
        let index = known.unwrap_or_else(|| {
            self.0.push((upstreams.to_vec(), Tally::default()));
            self.0.len() - 1
        });
        self.0[index].1.add(lookup)
    }

    /// Forgets the lists that no container has any more.
    pub(crate) fn tidy(&mut self, is_used: impl Fn(&[Upstream]) -> bool, now: Instant) {
        self.0.retain(|(list, tally)| {
            tally.lookups.back().is_some_and(|it| now < it.ended + UNUSED_MAX) || is_used(list)
        });
    }

    pub(crate) fn faults(&self) -> Vec<Fault> {
        self.0.iter().filter_map(|(_, tally)| tally.fault.clone()).take(NAMED_MAX).collect()
    }
}

impl Tally {
    fn add(&mut self, lookup: Lookup) -> bool {
        let now = lookup.ended;
        let is_good = lookup.is_good();
        let is_control = lookup.name == ROOT;
        if is_control {
            self.controls = [Some(is_good), self.controls[0]];
            self.bad_control = (!is_good).then_some(lookup.servers);
        } else {
            self.lookups.retain(|it| now < it.ended + RECENT);
            if self.lookups.len() == KEPT {
                self.lookups.pop_front();
            }
            self.lookups.push_back(lookup);
        }
        if !is_good && self.is_failing() {
            self.fault = self.describe();
        } else if is_good && self.has_recovered() {
            self.controls = [None; 2];
            if self.fault.take().is_some() {
                self.lookups.clear();
            }
        }
        let is_due = self.controlled_at.is_none_or(|at| now >= at + CONTROL_PAUSE);
        let wants_control = !is_good && !is_control && is_due;
        if wants_control {
            self.controlled_at = Some(now);
        }
        wants_control
    }

    fn bad(&self) -> impl DoubleEndedIterator<Item = &Lookup> {
        self.lookups.iter().filter(|it| !it.is_good())
    }

    fn is_failing(&self) -> bool {
        let ends = self.bad().next().zip(self.bad().next_back());
        let has_lasted = ends.is_some_and(|(first, last)| last.ended >= first.ended + MOMENT);
        let count = self.bad().count();
        // The lookups of a busy node span no time. Its controls do.
        count >= LOOKUPS_MIN
            && 4 * count >= self.lookups.len()
            && (self.controls == [Some(false); 2] || has_lasted && self.are_most_zones_bad())
    }

    fn are_most_zones_bad(&self) -> bool {
        let latest: BTreeMap<_, _> =
            self.lookups.iter().map(|it| (it.zone(), it.is_good())).collect();
        let bad = latest.values().filter(|is_good| !**is_good).count();
        bad >= ZONES_MIN && 2 * bad > latest.len()
    }

    fn has_recovered(&self) -> bool {
        self.lookups.iter().rev().take_while(|it| it.is_good()).count() >= LOOKUPS_MIN
            || self.controls == [Some(true); 2] && !self.are_most_zones_bad()
    }

    fn describe(&self) -> Option<Fault> {
        let late = Vec::from_iter(self.bad().filter(|it| it.is_answered()).map(|it| it.wait));
        let names: BTreeSet<_> = self.bad().map(|it| &it.name).collect();
        let askers: BTreeSet<_> = self.bad().map(|it| &it.asker).collect();
        Some(Fault {
            servers: self.bad_control.as_ref().unwrap_or(&self.bad().next_back()?.servers).clone(),
            lookups: self.lookups.len(),
            failed: self.bad().count() - late.len(),
            late: late.len(),
            wait: late.iter().sum::<Duration>() / late.len().max(1) as u32,
            names: names.into_iter().take(NAMED_MAX).cloned().collect(),
            askers: askers.into_iter().take(NAMED_MAX).cloned().collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Conduct::*;
    use super::*;

    type Server = fn(&str) -> Conduct;

    /// Asks for the names in turn, one in each second. Returns whether there is a fault after a minute.
    fn ask(tallies: &mut Tallies, now: &mut Instant, names: &str, server: Server) -> bool {
        for name in names.split(' ').cycle().take(60) {
            *now += Duration::from_secs(1);
            let lookup = |name: &str| Lookup {
                name: name.to_owned(),
                asker: Asker::default(),
                servers: vec![([192, 0, 2, 1].into(), server(name))],
                wait: if server(name) == Late { 3 * LATE } else { Duration::ZERO },
                ended: *now,
            };
            if tallies.add(&[], lookup(name)) {
                tallies.add(&[], lookup(ROOT));
            }
        }
        !tallies.faults().is_empty()
    }

    const DEAD_ZONE: Server = |name| if name.ends_with("a.test") { Silent } else { Answered };

    #[test]
    fn a_server_fails_unless_only_a_zone_does() {
        let cases: [(&str, Server, bool); 6] = [
            ("a.test", |_| Silent, true),
            ("a.test", |_| Late, true),
            ("a.test b.test c.test", |name| if name == ROOT { Answered } else { Failed }, true),
            ("a.test", |_| Answered, false),
            ("a.test", DEAD_ZONE, false),
            ("x.a.test y.a.test z.a.test b.test", DEAD_ZONE, false),
        ];
        for (index, (names, server, expected)) in cases.into_iter().enumerate() {
            let found = ask(&mut Tallies::default(), &mut Instant::now(), names, server);
            assert_eq!(found, expected, "{index}");
        }
    }

    #[test]
    fn a_fault_ends_with_answers_or_with_its_last_container() {
        let tallies = &mut Tallies::default();
        let now = &mut Instant::now();
        for mended in [|_: &str| Answered, DEAD_ZONE] {
            assert!(ask(tallies, now, "a.test", |_| Refused));
            assert!(!ask(tallies, now, "a.test", mended));
        }
        ask(tallies, now, "a.test", |_| Refused);
        for is_used in [true, false] {
            tallies.tidy(|_| is_used, *now + 10 * RECENT);
            assert_eq!(tallies.faults().len(), usize::from(is_used));
        }
    }

    #[test]
    fn the_names_of_services_and_addresses_say_nothing() {
        let search = ["corp.test".to_owned()];
        for name in ["db", "tasks.db", "db.corp.test", "1.0.0.10.in-addr.arpa"] {
            assert!(!is_foreign(name, &search), "{name}");
        }
        assert!(is_foreign("api.example.org", &search));
    }
}
