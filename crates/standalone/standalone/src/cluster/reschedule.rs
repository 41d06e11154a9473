//! Handles containers that exist twice, or not at all. Containers of lost engines are rescheduled to other engines if
//! their creator asked for it. When such an engine is back, one of the copies is removed.
//!
//! Each pass derives the steps from the current state, so nothing that happened in the meantime is missed, and failed
//! steps are retried. [`copies`] decides what to do with a container, and [`link`] whether the engines are lost or the
//! manager's own link is down; both are pure. Mirrors docker/swarm's `cluster/watchdog.go`, which did each step once or
//! never.

mod anew;
mod attempts;
mod copies;
mod intended;
mod link;
mod outlook;
mod recipe;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use http::{HeaderMap, Method};
use serde_json::Value;

use super::name_conflicts::NameConflicts;
use super::{Cluster, Found};
use crate::container_config::{ATTEMPT_LABEL, ID_LABEL};
use crate::engine::{EngineError, Health, read_container};
use crate::leadership::Leadership;
use crate::text::parse_rfc3339;
use anew::{networks, run_elsewhere, start_again};
use attempts::Attempts;
use copies::{Copy, Reach, Step, decide};
use outlook::Outlook;

/// How often the pool is checked.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout for starting or removing a container.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the watchdog until the future is dropped. It acts only while this manager is the primary. `store` lists the
/// hosts of the manager's store, if it has one.
pub(crate) async fn watch(cluster: Arc<Cluster>, leadership: Leadership, store: Vec<String>) {
    tracing::debug!("Watchdog enabled");
    let attempts = Attempts::default();
    let outlook = Outlook::new(store);
    let namesakes = NameConflicts::default();
    let mut watchdog = Watchdog { cluster, leadership, attempts, outlook, namesakes };
    loop {
        tokio::time::sleep(LOOK_INTERVAL).await;
        watchdog.look().await;
    }
}

struct Watchdog {
    cluster: Arc<Cluster>,
    leadership: Leadership,
    attempts: Attempts,
    outlook: Outlook,
    namesakes: NameConflicts,
}

impl Watchdog {
    async fn look(&mut self) {
        self.cluster.let_go(Instant::now());
        self.outlook.look(&self.cluster).await;
        self.warn_of_namesakes();
        self.cluster.look_whole(Instant::now(), self.cluster.is_in_charge());
        self.obey_users().await;
        if self.leadership.is_primary() {
            self.remove_strays().await
        } else {
            self.cluster.forget_strays()
        }
        let all = self.containers();
        self.attempts.keep(&all);
        for found in copies_of_each(all) {
            self.look_after(found).await;
        }
    }

    fn containers(&self) -> Vec<Found> {
        let mut all = self.cluster.containers();
        // If an engine has left the pool but answers, its containers are no longer the cluster's concern.
        all.extend(self.cluster.departed().into_iter().filter(|found| found.engine.is_lost()));
        all
    }

    async fn remove_strays(&self) {
        for stray in self.cluster.strays(&self.cluster.containers(), Instant::now()) {
            if let Some(_lock) = self.cluster.lock_for_watchdog(swarm_id(stray)) {
                remove(stray).await;
            }
        }
    }

    fn warn_of_namesakes(&mut self) {
        let doubled = self.cluster.namesakes();
        for name in self.namesakes.look(&doubled) {
            tracing::warn!(
                "The name {name} is taken by several containers: {}. Use these names, and rename or remove all but one",
                doubled[&name].join(", ")
            );
        }
    }

    /// Carries out the steps for the copies of one container.
    async fn look_after(&mut self, seen: Vec<Found>) {
        let Some(one) = seen.first().filter(|_| !self.decide(&seen).is_empty()) else { return };
        let Some(_lock) = self.cluster.lock_for_watchdog(swarm_id(one)) else { return };
        // Users may have changed the container since this pass began.
        let mut all = self.containers();
        all.retain(|other| other.is_copy_of(one));
        let strays: BTreeSet<String> = (self.cluster.strays(&all, Instant::now()).iter())
            .map(|stray| stray.record.container.id.clone())
            .collect();
        all.retain(|found| !strays.contains(&found.record.container.id));
        let Some(mut found) = copies_of_each(all).pop() else { return };
        let mut steps = self.decide(&found);
        if steps.iter().any(|step| matches!(step, Step::Remove(_))) && self.cluster.is_in_charge() {
            // Ask again before removing anything: events may be late, and a removal is final.
            let Some(asked) = asked_again(&found).await else { return };
            found = asked;
            steps = self.decide(&found);
            // Managers that start later must know about the copy that stays.
            if !self.cluster.save_engines().await {
                return;
            }
        }
        for step in steps {
            match step {
                Step::Forget(number) => forget(&found[number]),
                _ if !self.cluster.is_in_charge() => return,
                Step::Remove(number) => remove(&found[number]).await,
                Step::Start(number) => self.run(&found, step, number, None).await,
                Step::Finish { copy, lost } => self.run(&found, step, lost, Some(copy)).await,
                Step::MakeAnew(number) => self.run(&found, step, number, None).await,
            }
        }
    }

    fn decide(&self, found: &[Found]) -> Vec<Step> {
        // The users' commands come first.
        if found.iter().any(|one| self.cluster.order(one).is_some()) {
            return Vec::new();
        }
        let copy = |one: &Found| copy(one, self.outlook.reach(&one.engine), found.len() > 1);
        let copies: Vec<Copy> = found.iter().map(copy).collect();
        decide(&copies, found.iter().any(is_moved))
    }

    /// Starts a container, or reschedules it, unless that has just failed.
    async fn run(&mut self, found: &[Found], step: Step, number: usize, made: Option<usize>) {
        let one = &found[number];
        if !self.attempts.is_due(one, Instant::now()) {
            return;
        }
        // The steps for the previous container may have taken a while.
        self.outlook.look(&self.cluster).await;
        if !self.decide(found).contains(&step) {
            return;
        }
        let outcome = match step {
            Step::Start(_) => start_again(&self.cluster, one).await,
            _ => run_elsewhere(&self.cluster, one, made.map(|made| found[made].clone())).await,
        };
        // A container that was started where it is has no replacement, even if its engine is lost by now.
        if outcome.is_ok() && !matches!(step, Step::Start(_)) {
            forget(one);
        }
        self.attempts.note(one, &outcome, Instant::now());
    }
}

/// Whether a container must be rescheduled if its engine is lost.
pub(crate) fn is_moved(found: &Found) -> bool {
    found.record.wishes.is_rescheduled() && !swarm_id(found).is_empty()
}

pub(crate) fn swarm_id(found: &Found) -> &str {
    found.record.container.labels.get(ID_LABEL).map_or("", String::as_str)
}

/// The number of engines that were asked to create a container, up to and including this copy's.
pub(super) fn attempt(found: &Found) -> u32 {
    found.record.container.labels.get(ATTEMPT_LABEL).and_then(|text| text.parse().ok()).unwrap_or(1)
}

/// Containers that may need action, each with all its copies.
fn copies_of_each(all: Vec<Found>) -> Vec<Vec<Found>> {
    // Group by Swarm ID and name: a committed image may carry the ID into another container, but a copy also has its
    // container's name.
    let mut by_id: BTreeMap<(String, String), Vec<Found>> = BTreeMap::new();
    for found in all.into_iter().filter(|found| !swarm_id(found).is_empty()) {
        let id = (swarm_id(&found).to_owned(), found.record.name().to_owned());
        let copies = by_id.entry(id).or_default();
        // An engine that is in the pool under two addresses has the container only once.
        let own_id = &found.record.container.id;
        match copies.iter_mut().find(|other| other.record.container.id == *own_id) {
            Some(other) if !other.engine.is_healthy() => *other = found,
            Some(_) => {}
            None => copies.push(found),
        }
    }
    let is_fine = |found: &Found| found.engine.is_healthy() && !found.record.is_interrupted;
    by_id.into_values().filter(|copies| copies.len() > 1 || !copies.iter().all(is_fine)).collect()
}

/// The state of a container that decides what to do with it. Its networks matter only if there are other copies.
fn copy(found: &Found, reach: Reach, has_others: bool) -> Copy {
    let record = &found.record;
    let picture = found.engine.picture();
    let time = |text: &str| parse_rfc3339(text).map(|time| picture.specs.in_own_time(time));
    let is_current = record.run.is_up() || !picture.was_replaced(&record.container.id);
    let networks = if has_others { networks(found) } else { Vec::new() };
    Copy {
        reach,
        is_up: record.run.is_up(),
        is_interrupted: record.is_interrupted,
        // For a container that never ran, engines report the year 1.
        started: time(&record.state.started_at)
            .filter(|time| *time > SystemTime::UNIX_EPOCH && is_current),
        created: time(&record.created).unwrap_or(SystemTime::UNIX_EPOCH),
        attempt: attempt(found),
        networks: networks.iter().map(|endpoint| endpoint.network.clone()).collect(),
        network_ids: networks.into_iter().map(|endpoint| endpoint.network_id).collect(),
    }
}

/// Reads the copies again from their engines. Returns none if an engine can't be asked, or if a copy is gone.
async fn asked_again(found: &[Found]) -> Option<Vec<Found>> {
    let mut asked = Vec::new();
    for one in found {
        let id = &one.record.container.id;
        if one.engine.is_healthy() {
            read_container(&one.engine, id).await.ok()?;
        }
        let record = one.engine.picture().containers.get(id)?.clone();
        asked.push(Found { engine: one.engine.clone(), record });
    }
    Some(asked)
}

/// Drops a lost container, unless its engine is back.
fn forget(lost: &Found) {
    lost.engine.change(|picture| {
        if picture.health == Health::Unhealthy {
            picture.replace(&lost.record.container.id);
        }
    });
}

/// Removes a surplus copy. If it was started in the meantime, it stays, and the next pass decides again.
async fn remove(surplus: &Found) {
    delete(surplus, true).await;
}

async fn delete(surplus: &Found, with_volumes: bool) {
    let id = &surplus.record.container.id;
    let node = surplus.engine.name();
    let force = if surplus.record.run.is_up() { "force=1&" } else { "" };
    let path = format!("/containers/{id}?{force}v={}", u8::from(with_volumes));
    let target = surplus.engine.target();
    let removed: Result<Value, EngineError> =
        target.ask(Method::DELETE, &path, HeaderMap::new(), None, ANSWER_TIMEOUT).await;
    match removed {
        Err(error) if !error.is_not_found() => {
            tracing::error!("Failed to remove duplicate container {id} on node {node}: {error}");
        }
        _ => {
            tracing::info!("Removed duplicate container {id} on node {node}");
            surplus.engine.change(|picture| picture.replace(id));
        }
    }
}
