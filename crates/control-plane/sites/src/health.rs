//! Joins what the proxies say of each route's health.
//!
//! A proxy repeats a trouble while it lasts, so a new leader soon knows it. Silence does not end a trouble. These do:
//!
//! 1. The proxy of the same node says that the route has recovered.
//! 2. That proxy has seen no recent failure, and several reports show that a path which had failed is served. A report with
//!    a trouble of its own counts if that was a total outage, and is no longer recent. On a quiet site, each proxy gets too
//!    few requests to end its trouble by itself.
//! 3. The route passes to another service, or the tasks that were to blame are gone.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use swarm_proto::proxy::RouteHealth;
use swarm_proto::reports::{Outcomes, SiteTrouble, TaskOutcomes};

/// An older sample says nothing about the present.
const FRESH: Duration = Duration::from_secs(30);
/// If a proxy's visitors have left, so many reports with good answers end its trouble.
const PROOFS: u8 = 3;
/// So many good answers, and no others, show that a proxy is spared.
const SPARED_MIN: u32 = 5;

/// By route, and by the ID of the node.
#[derive(Default)]
pub(crate) struct Healths(HashMap<String, BTreeMap<String, Seen>>);

/// What one node's proxy has last said of a route.
struct Seen {
    service_id: String,
    tasks: Vec<TaskOutcomes>,
    at: Instant,
    /// A trouble outlasts the proxy that has reported it.
    trouble: Option<Held>,
}

/// A trouble that has not been shown to be over.
struct Held {
    figures: SiteTrouble,
    /// The hashes of the paths that have failed.
    paths: Vec<u64>,
    /// When the proxy has last reported the trouble.
    at: Instant,
    /// How many reports have had good answers for one of the paths.
    proofs: u8,
}

impl Held {
    /// The figures, with their ages as they are now.
    fn aged(&self, now: Instant) -> SiteTrouble {
        let age = (now - self.at).as_millis() as u64;
        SiteTrouble {
            first_age_ms: self.figures.first_age_ms.saturating_add(age),
            last_age_ms: self.figures.last_age_ms.saturating_add(age),
            ..self.figures.clone()
        }
    }

    /// Whether the last failure is too old to say anything about the present.
    fn is_quiet(&self, now: Instant) -> bool {
        Duration::from_millis(self.figures.last_age_ms).saturating_add(now - self.at) >= FRESH
    }
}

impl Healths {
    pub(crate) fn add(&mut self, route: String, node_id: &str, health: RouteHealth, now: Instant) {
        let nodes = self.0.entry(route).or_default();
        nodes.retain(|_, seen| {
            seen.service_id == health.service_id
                && (seen.trouble.is_some() || now < seen.at + FRESH)
        });
        let known = nodes.remove(node_id).and_then(|seen| seen.trouble);
        let is_credible = health.trouble.as_ref().is_none_or(is_past_outage);
        let trouble = match health.trouble {
            Some(figures) => {
                let held = Held { figures, paths: health.failed_paths, at: now, proofs: 0 };
                // A recent failure voids the proofs.
                let proofs = known.filter(|_| held.is_quiet(now)).map_or(0, |former| former.proofs);
                Some(Held { proofs, ..held })
            }
            None => known.filter(|_| !health.has_recovered),
        };
        let seen = Seen { service_id: health.service_id, tasks: health.tasks, at: now, trouble };
        nodes.insert(node_id.to_owned(), seen);
        for held in nodes.values_mut().flat_map(|seen| &mut seen.trouble) {
            let is_served = || held.paths.iter().any(|path| health.served_paths.contains(path));
            if is_credible && held.is_quiet(now) && is_served() {
                held.proofs = held.proofs.saturating_add(1);
            }
        }
    }

    pub(crate) fn retain(&mut self, is_kept: impl Fn(&String) -> bool) {
        self.0.retain(|route, _| is_kept(route));
    }

    /// The recent requests of all routes of a service.
    pub(crate) fn tasks(
        &self,
        service_id: &str,
        now: Instant,
    ) -> impl Iterator<Item = &TaskOutcomes> {
        let all = self.0.values().flat_map(BTreeMap::values);
        all.filter(move |seen| seen.service_id == service_id && now < seen.at + FRESH)
            .flat_map(|seen| &seen.tasks)
    }

    /// The troubles of all nodes as one. `stands` gets each trouble and whether its proxy still repeats it, and says
    /// whether the tasks to blame are still there.
    pub(crate) fn trouble(
        &self,
        route: &str,
        service_id: &str,
        stands: impl Fn(&SiteTrouble, bool) -> bool,
        now: Instant,
    ) -> Option<SiteTrouble> {
        let mut joined: Option<SiteTrouble> = None;
        let mut spared = Vec::new();
        for (node_id, seen) in self.0.get(route)? {
            if seen.service_id != service_id {
                continue;
            }
            if let Some(held) = &seen.trouble
                && held.proofs < PROOFS
                && let trouble = held.aged(now)
                && stands(&trouble, now < held.at + FRESH)
            {
                let trouble = SiteTrouble { node_ids: vec![node_id.clone()], ..trouble };
                joined = Some(match joined {
                    Some(earlier) => join(trouble, earlier),
                    None => trouble,
                });
            } else if now < seen.at + FRESH {
                let outcomes = sum(&seen.tasks);
                if outcomes.good >= SPARED_MIN && outcomes.failures() == 0 {
                    spared.push(node_id.clone());
                }
            }
        }
        joined.map(|trouble| SiteTrouble { spared_node_ids: spared, ..trouble })
    }
}

/// Whether no request was answered well during a trouble, and none has failed recently. A good answer is then news.
fn is_past_outage(trouble: &SiteTrouble) -> bool {
    trouble.outcomes.unwrap_or_default().good == 0
        && Duration::from_millis(trouble.last_age_ms) >= FRESH
}

pub(crate) fn sum<'a>(tasks: impl IntoIterator<Item = &'a TaskOutcomes>) -> Outcomes {
    let mut sum = Outcomes::default();
    tasks.into_iter().flat_map(|task| &task.outcomes).for_each(|outcomes| sum.add(outcomes));
    sum
}

/// Adds up two troubles. What can't be added, such as the status and the path, comes from the one with more failures.
fn join(one: SiteTrouble, other: SiteTrouble) -> SiteTrouble {
    let mut both = [one, other];
    both.sort_by_key(|trouble| sum(&trouble.tasks).failures());
    let [lesser, mut joined] = both;
    for task in lesser.tasks {
        match joined.tasks.iter_mut().find(|known| known.address == task.address) {
            Some(known) => {
                known.outcomes = Some(sum([&*known, &task]));
                known.is_failing |= task.is_failing;
            }
            None => joined.tasks.push(task),
        }
    }
    joined.outcomes.get_or_insert_default().add(&lesser.outcomes.unwrap_or_default());
    joined.first_age_ms = joined.first_age_ms.max(lesser.first_age_ms);
    joined.last_age_ms = joined.last_age_ms.min(lesser.last_age_ms);
    joined.node_ids.extend(lesser.node_ids);
    joined
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failing(last_age_ms: u64) -> RouteHealth {
        let outcomes = Some(Outcomes { errors: 5, ..Outcomes::default() });
        let tasks = vec![TaskOutcomes { address: 1, outcomes, ..TaskOutcomes::default() }];
        let trouble = Some(SiteTrouble { outcomes, tasks, last_age_ms, ..SiteTrouble::default() });
        RouteHealth { trouble, failed_paths: vec![7], ..RouteHealth::default() }
    }

    fn serving(path: u64) -> RouteHealth {
        RouteHealth { served_paths: vec![path], ..RouteHealth::default() }
    }

    #[test]
    fn good_answers_through_several_proxies_end_an_outage_but_not_a_partial_failure() {
        for (good, last_age_ms, is_over) in
            [(0, 60_000, true), (0, 1000, false), (9, 60_000, false)]
        {
            let mut healths = Healths::default();
            let now = Instant::now();
            let mut health = failing(last_age_ms);
            health.trouble.get_or_insert_default().outcomes.get_or_insert_default().good = good;
            for served_paths in [vec![], vec![7]] {
                for node in ["a", "b", "c"] {
                    let health =
                        RouteHealth { served_paths: served_paths.clone(), ..health.clone() };
                    healths.add("a.test".into(), node, health, now);
                }
            }
            let trouble = healths.trouble("a.test", "", |_, _| true, now);
            assert_eq!(trouble.is_none(), is_over, "{good} good, {last_age_ms} ms ago");
        }
    }

    #[test]
    fn a_trouble_outlasts_its_proxy_and_ends_on_evidence() {
        let recovered = RouteHealth { has_recovered: true, ..RouteHealth::default() };
        // The later reports come a minute after the first.
        for (later, errors) in [
            (vec![], Some(5)),
            (vec![("b", failing(0))], Some(10)),
            (vec![("a", serving(8))], Some(5)),
            (vec![("b", serving(7)), ("a", failing(0))], Some(5)),
            (vec![("b", serving(7)), ("a", failing(60_000))], None),
            (vec![("a", recovered)], None),
        ] {
            let mut healths = Healths::default();
            let start = Instant::now();
            let now = start + 2 * FRESH;
            healths.add("a.test".into(), "a", failing(0), start);
            for (node, health) in later.iter().cycle().take(10) {
                healths.add("a.test".into(), node, health.clone(), now);
            }
            let trouble = healths.trouble("a.test", "", |_, _| true, now);
            assert_eq!(
                trouble.and_then(|trouble| trouble.outcomes).map(|outcomes| outcomes.errors),
                errors,
                "{later:?}"
            );
        }
    }
}
