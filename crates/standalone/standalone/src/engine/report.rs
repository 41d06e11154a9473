//! What another manager or the store knows about an engine that this manager can't reach: which containers it has, and
//! which of them should run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Instant, SystemTime};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use super::{Engine, Health, Picture, Record, Run, Specs, Verbatim};

/// What is known about an engine, as managers exchange and store it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    specs: Specs,
    bridge: String,
    replaced: BTreeMap<String, String>,
    #[serde(default)]
    at_rest: BTreeMap<String, String>,
    containers: Vec<ReportedContainer>,
}

/// A container in a [`Report`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReportedContainer {
    /// The engine's list entry. `details` holds what is needed to recreate the container, if it is known.
    summary: Box<RawValue>,
    details: Option<Box<RawValue>>,
    is_up: bool,
    is_interrupted: bool,
}

/// Fields to keep of an engine's answer about a container, and of its state. The health check log, for one, is dropped.
const DETAILS: [&str; 6] = ["Id", "Created", "Config", "HostConfig", "NetworkSettings", "State"];
const STATE: [&str; 8] =
    ["Running", "Paused", "Restarting", "Dead", "ExitCode", "StartedAt", "FinishedAt", "Status"];

/// Removes the unneeded fields of an answer about a container.
fn shortened(mut details: Value) -> Value {
    if let Some(members) = details.as_object_mut() {
        members.retain(|name, _| DETAILS.contains(&name.as_str()));
    }
    if let Some(state) = details.get_mut("State").and_then(Value::as_object_mut) {
        state.retain(|name, _| STATE.contains(&name.as_str()));
    }
    for part in ["Config", "HostConfig"] {
        if let Some(part) = details.get_mut(part).and_then(Value::as_object_mut) {
            part.retain(|_, value| !value.is_null());
        }
    }
    details
}

impl ReportedContainer {
    pub(crate) fn of(record: &Record) -> Option<Self> {
        let raw = |text: String| RawValue::from_string(text).ok();
        let details = record.details.as_ref().map(|details| shortened(details.read()).to_string());
        Some(Self {
            summary: raw(record.summary.text().to_owned())?,
            details: details.and_then(raw),
            is_up: record.run.is_up(),
            is_interrupted: record.is_interrupted,
        })
    }

    /// The container's identifier on the engine.
    pub(crate) fn id(&self) -> Option<String> {
        let summary: Value = serde_json::from_str(self.summary.get()).ok()?;
        Some(summary["Id"].as_str()?.to_owned())
    }

    fn record(&self, cpus: i64) -> Option<Record> {
        let summary: Verbatim = serde_json::from_str(self.summary.get()).ok()?;
        let mut record = match &self.details {
            None => Record::unread(summary),
            Some(details) => {
                let bytes = details.get().len();
                Record::read(summary, serde_json::from_str(details.get()).ok()?, cpus, bytes)
            }
        };
        if record.run.is_up() && !self.is_up {
            record.run = Run::Exited;
        }
        record.is_interrupted = self.is_interrupted;
        Some(record)
    }
}

impl Report {
    /// Describes an engine without its containers.
    pub(crate) fn of_engine(picture: &Picture) -> Self {
        let [replaced, at_rest] = picture.replaced();
        Self {
            specs: (*picture.specs).clone(),
            bridge: picture.bridge.clone(),
            replaced,
            at_rest,
            containers: Vec::new(),
        }
    }

    /// Removes the time at which the specifications were read.
    pub(crate) fn timeless(mut self) -> Self {
        self.specs.forget_time();
        self
    }

    /// Keeps at most `count` of the replaced containers.
    pub(crate) fn with_replaced(mut self, count: usize) -> Self {
        for map in [&mut self.replaced, &mut self.at_rest] {
            *map = std::mem::take(map).into_iter().take(count).collect();
        }
        self
    }

    pub(crate) fn add(&mut self, container: ReportedContainer) {
        self.containers.push(container);
    }

    fn records(&self) -> Vec<Record> {
        self.containers.iter().filter_map(|heard| heard.record(self.specs.cpus)).collect()
    }
}

impl Picture {
    /// Applies a report. Known containers that are not in the report are kept.
    fn take_in(&mut self, told: Report) {
        for record in told.records() {
            self.put(record);
        }
        self.set_replaced([told.replaced, told.at_rest]);
        self.bridge = told.bridge;
        self.specs = Arc::new(told.specs);
        self.updated_at = SystemTime::now();
        self.times_told += 1;
    }
}

impl Engine {
    /// What is known about the engine; `None` if it was never reached.
    pub(crate) fn hearsay(&self) -> Option<Report> {
        let picture = self.picture();
        let containers = picture.containers.values();
        (picture.health != Health::Pending).then(|| Report {
            containers: containers.filter_map(|record| ReportedContainer::of(record)).collect(),
            ..Report::of_engine(&picture)
        })
    }

    /// Applies another manager's report, unless the engine answers: then its own answers count.
    pub(crate) fn hear(&self, told: Report) {
        self.change(|picture| {
            if picture.health == Health::Healthy {
                return;
            }
            for id in picture.containers.keys().cloned().collect::<Vec<_>>() {
                picture.forget(&id);
            }
            picture.take_in(told);
            if picture.health == Health::Pending {
                picture.health = Health::Unhealthy;
                picture.lost_since = Some(Instant::now());
            }
        });
    }

    /// Applies the store's report, unless the engine answers. If a container is already known, its latest state counts,
    /// because the store may have been unavailable when it changed. An engine that was not tried yet counts as lost
    /// only after it has failed for a while.
    pub(crate) fn recall(&self, told: Report) {
        self.change(|picture| match picture.health {
            Health::Healthy => {}
            Health::Pending => {
                picture.take_in(told);
                picture.is_recalled = true;
            }
            Health::Unhealthy => {
                for record in told.records() {
                    let known = picture.containers.get(&record.container.id);
                    if known.is_none_or(|known| known.state.since() < record.state.since()) {
                        picture.put(record);
                    }
                }
                picture.times_told += 1;
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use serde_json::json;

    use crate::hostile::{Answer, engine, honest, manager, names, wait_for_rows};

    #[tokio::test(flavor = "multi_thread")]
    async fn a_manager_that_starts_while_an_engine_is_away_hears_what_was_there() {
        let is_away = Arc::new(AtomicBool::new(false));
        let away = is_away.clone();
        let (addr, _) = engine(move |path| {
            if away.load(Ordering::Relaxed) {
                return Answer::Raw(Vec::new());
            }
            match (honest("n", path), path.split('?').next()) {
                (Answer::Json(mut told), Some(path)) if path.starts_with("/containers/n") => {
                    let moves = "[\"on-node-failure\"]";
                    told["Config"]["Labels"] = json!({"com.docker.swarm.id": "x",
                        "com.docker.swarm.reschedule-policies": moves});
                    Answer::Json(told)
                }
                (answer, _) => answer,
            }
        })
        .await;
        let first = manager(&[&addr]);
        wait_for_rows(&first, "Status", |rows| rows == ["Healthy"]).await;
        is_away.store(true, Ordering::Relaxed);
        wait_for_rows(&first, "Status", |rows| rows == ["Unhealthy"]).await;
        let second = manager(&[&addr]);
        let known = first.cluster.engines()[0].hearsay().expect("it was reached");
        let known = serde_json::to_string(&known).expect("JSON");
        second.cluster.engines()[0].hear(serde_json::from_str(&known).expect("JSON"));
        let found = second.cluster.container("on-n").expect("it is known");
        assert!(found.engine.is_lost() && found.record.should_run());
        assert!(found.record.details.is_some(), "it can be made anew");
        is_away.store(false, Ordering::Relaxed);
        wait_for_rows(&second, "Status", |rows| rows == ["Healthy"]).await;
        assert_eq!(names(&second).await, ["/n/on-n"]);
        assert!(second.cluster.engines()[0].picture().lost_since.is_none());
    }
}
