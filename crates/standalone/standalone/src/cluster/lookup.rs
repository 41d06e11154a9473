//! Resolves container names across the cluster: `web`, `node-1/web`, an ID or an ID prefix.

use std::collections::HashMap;
use std::sync::Arc;

use super::Cluster;
use super::reschedule::{attempt, is_moved, swarm_id};
use crate::engine::{Engine, Record};

/// A container and its engine.
#[derive(Debug, Clone)]
pub(crate) struct Found {
    pub(crate) engine: Arc<Engine>,
    pub(crate) record: Arc<Record>,
}

impl Found {
    pub(super) fn is_copy_of(&self, other: &Self) -> bool {
        let id = swarm_id(self);
        !id.is_empty() && id == swarm_id(other) && self.record.name() == other.record.name()
    }

    /// The name that is unique across engines: `node-1/web`.
    pub(super) fn full_name(&self) -> String {
        let names = self.record.container.names.iter();
        // Links add names with two parts.
        let own = names.min_by_key(|name| name.len()).unwrap_or(&self.record.container.id);
        format!("{}/{}", self.engine.name(), own.trim_start_matches('/'))
    }
}

/// What a container and its rescheduled copy have in common. The Swarm ID alone is not enough: a committed image may
/// carry it into another container.
#[derive(PartialEq, Eq, Hash)]
struct Twin<'f> {
    swarm_id: &'f str,
    names: &'f [String],
}

impl<'f> Twin<'f> {
    fn of(found: &'f Found) -> Self {
        Self { swarm_id: swarm_id(found), names: &found.record.container.names }
    }
}

/// Ranks copies of one container: the greatest is shown.
fn standing(found: &Found) -> (bool, bool, (bool, &str)) {
    let is_healthy = found.engine.is_healthy();
    let worth = found.record.worth();
    (is_healthy && found.record.run.is_up(), !is_healthy, worth)
}

/// Ranks copies of one container: the greatest gets the commands. What an engine created too late is the newest copy,
/// but not the one that its client knows.
fn rank(found: &Found) -> (bool, u32, &str) {
    let (is_up, created) = found.record.worth();
    (is_up, attempt(found), created)
}

/// Why a name does not identify one container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Unclear {
    Nothing,
    /// Several containers match. Each is listed by a unique name.
    Several(Vec<String>),
}

impl Cluster {
    /// All containers.
    pub(crate) fn containers(&self) -> Vec<Found> {
        let of_engine = |engine: Arc<Engine>| {
            let records = engine.picture().containers;
            records.into_iter().map(move |(_, record)| Found { engine: engine.clone(), record })
        };
        self.engines().into_iter().flat_map(of_engine).collect()
    }

    /// All containers, each listed once. A rescheduled container exists twice until the older copy is removed from its
    /// engine. Until the new copy runs, the lost one is listed; after that, the running one.
    pub(crate) fn containers_once(&self) -> Vec<Found> {
        let all = self.containers();
        let mut best: HashMap<Twin<'_>, &Found> = HashMap::new();
        for found in all.iter().filter(|found| is_moved(found)) {
            let known = best.entry(Twin::of(found)).or_insert(found);
            if standing(found) > standing(known) {
                *known = found;
            }
        }
        let is_shown = |found: &&Found| {
            let best = best.get(&Twin::of(found));
            // Two copies on one engine were made by a user.
            best.is_none_or(|best| best.engine.addr() == found.engine.addr())
        };
        all.iter().filter(is_shown).cloned().collect()
    }

    /// All copies of a container, including this one if it still exists.
    pub(crate) fn copies(&self, of: &Found) -> Vec<Found> {
        let mut all = self.containers();
        all.retain(|other| other.is_copy_of(of));
        all
    }

    /// Finds a container; none if the name is ambiguous.
    pub(crate) fn container(&self, wanted: &str) -> Option<Found> {
        self.container_called(wanted).ok()
    }

    /// Finds a container by ID, else by name, else by ID prefix. One that is being removed is found only by its full ID.
    ///
    /// # Errors
    /// [`Unclear`], if no container matches, or several do.
    pub(crate) fn container_called(&self, wanted: &str) -> Result<Found, Unclear> {
        if wanted.is_empty() {
            return Err(Unclear::Nothing);
        }
        let engines = self.engines();
        for engine in &engines {
            if let Some(record) = engine.picture().containers.get(wanted) {
                return Ok(Found { engine: engine.clone(), record: record.clone() });
            }
        }
        let all = self.containers();
        let is_there = |found: &&Found| !self.is_removed(found);
        let has_id = |found: &&Found| {
            [found.record.container.id.as_str(), swarm_id(found)]
                .iter()
                .any(|id| !id.is_empty() && (*id == wanted || id.get(..12) == Some(wanted)))
        };
        if let Some(found) =
            all.iter().filter(has_id).filter(is_there).max_by_key(|found| rank(found))
        {
            return Ok(found.clone());
        }
        let named: Vec<&Found> =
            all.iter().filter(|found| is_named(found, wanted)).filter(is_there).collect();
        if !named.is_empty() {
            return only(&named);
        }
        let is_begun = |found: &&Found| {
            found.record.container.id.starts_with(wanted) || swarm_id(found).starts_with(wanted)
        };
        only(&all.iter().filter(is_begun).filter(is_there).collect::<Vec<_>>())
    }

    /// Finds an engine by name or ID.
    pub(crate) fn engine(&self, wanted: &str) -> Option<Arc<Engine>> {
        self.engines().into_iter().find(|engine| engine.name() == wanted || engine.id() == wanted)
    }
}

/// The one container that all matches are copies of: a rescheduled container exists twice for a while.
fn only(found: &[&Found]) -> Result<Found, Unclear> {
    let (first, others) = found.split_first().ok_or(Unclear::Nothing)?;
    let id = swarm_id(first);
    let is_one =
        others.is_empty() || !id.is_empty() && others.iter().all(|other| swarm_id(other) == id);
    if !is_one {
        return Err(Unclear::Several(found.iter().map(|found| found.full_name()).collect()));
    }
    let best = found.iter().max_by_key(|found| rank(found)).unwrap_or(first);
    Ok((*best).clone())
}

/// Whether this is the container's name, with or without its engine's name.
fn is_named(found: &Found, wanted: &str) -> bool {
    let names = &found.record.container.names;
    let is_own =
        |name: &str| names.iter().any(|own| own == name || own.strip_prefix('/') == Some(name));
    let on_engine = |engine: &str| {
        !engine.is_empty()
            && wanted.strip_prefix(engine).is_some_and(|rest| rest.starts_with('/') && is_own(rest))
    };
    is_own(wanted) || on_engine(&found.engine.name()) || on_engine(&found.engine.id())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use serde_json::json;

    use super::*;
    use crate::hostile::{Answer, engine, honest, manager, names, wait_for_rows};

    #[tokio::test(flavor = "multi_thread")]
    async fn a_container_that_was_made_anew_is_listed_once() {
        let runs = Arc::new(AtomicBool::new(false));
        let mut addrs = Vec::new();
        for name in ["old", "new"] {
            let runs = runs.clone();
            let answer = move |path: &str| {
                let labels = json!({"com.docker.swarm.id": "x",
                    "com.docker.swarm.reschedule-policies": "[\"on-node-failure\"]"});
                let id = format!("{name:0<64}");
                let is_up = name == "old" || runs.load(Ordering::Relaxed);
                match path.split('?').next() {
                    Some("/containers/json") => Answer::Json(json!([{"Id": id, "Names": ["/web"],
                        "Labels": labels, "State": if is_up { "running" } else { "created" }}])),
                    Some(one) if one.starts_with("/containers/") => Answer::Json(json!({"Id": id,
                        "Created": if name == "old" { "2026-01-01" } else { "2026-01-02" },
                        "Config": {"Labels": labels}, "HostConfig": {},
                        "State": {"Running": is_up}})),
                    _ => honest(name, path),
                }
            };
            addrs.push(engine(answer).await.0);
        }
        let manager = manager(&[&addrs[0], &addrs[1]]);
        wait_for_rows(&manager, "Status", |rows| rows == ["Healthy"; 2]).await;
        assert_eq!(names(&manager).await, ["/old/web"]);
        runs.store(true, Ordering::Relaxed);
        wait_for_rows(&manager, "Containers", |rows| {
            rows.iter().all(|row| row.starts_with("1 (1 Running"))
        })
        .await;
        assert_eq!(names(&manager).await, ["/new/web"]);
        assert_eq!(manager.cluster.containers().len(), 2);
    }
}
