//! Reads the state of an engine into its picture.
//!
//! A container that can't be read does not affect the others.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use futures::StreamExt as _;
use http::{HeaderMap, Method};
use serde::Deserialize;
use serde_json::{Value, json};
use swarm_http::percent::encoded;

use super::api_versions::ApiVersions;
use super::{
    Bounds, Engine, EngineError, Health, ImageRecord, Record, Run, Specs, Unsent, Verbatim,
};
use crate::text::shown;

/// Time limit for answers that engines give from memory.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
/// Limits for answers about one container, or about the engine itself.
const ONE: Bounds = Bounds { time: Duration::from_secs(10), bytes: 2 << 20 };
/// Number of containers to inspect at a time.
const INSPECTIONS: usize = 8;
/// Maximum number of unreadable containers to tolerate when all are read.
const UNREADABLE_MAX: usize = 3;
/// Maximum number of entries in a list.
const ENTRIES_MAX: usize = 20_000;

/// Which containers to inspect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Depth {
    /// All containers.
    Full,
    /// Containers whose list entry has changed.
    Changed,
}

/// Reads the engine's specifications, including its clock, and its versions of the API.
pub(super) async fn read_specs(engine: &Engine) -> Result<Specs, EngineError> {
    let sent_at = SystemTime::now();
    let info: Value = engine.target().get("/info", ONE).await?;
    let specs = Specs::read(engine.addr(), &info).map(|specs| specs.requested_at(sent_at));
    let specs = specs.map_err(|problem| engine.target().nonsense(problem))?;
    // A proxy in front of the engine may refuse this. Requests then keep the versions of their clients.
    let answer = engine.target().get::<Value>("/version", ONE).await;
    if let Some(versions) = answer.ok().as_ref().and_then(ApiVersions::read) {
        engine.target().serves(versions);
    }
    Ok(specs)
}

/// Reads the specifications again.
///
/// # Errors
/// [`EngineError::Replaced`] if another engine now answers at the address.
pub(super) async fn refresh_specs(engine: &Engine) -> Result<(), EngineError> {
    let specs = read_specs(engine).await?;
    let mut replaced = None;
    engine.change(|picture| {
        if picture.health != Health::Pending && picture.specs.id != specs.id {
            replaced = Some((picture.specs.id.clone(), specs.id));
        } else {
            picture.specs = Arc::new(specs);
        }
    });
    match replaced {
        None => Ok(()),
        Some((old, new)) => Err(EngineError::Replaced { addr: engine.addr().to_owned(), old, new }),
    }
}

/// The identifier of the engine's default bridge network; empty if it has none. The engine creates a new one at each
/// start, unless containers kept running in between.
async fn read_bridge(engine: &Engine) -> Result<String, EngineError> {
    match engine.target().get::<Value>("/networks/bridge", ONE).await {
        Ok(bridge) => Ok(id_of(&bridge)),
        Err(error) if error.is_connection() => Err(error),
        Err(_) => Ok(String::new()),
    }
}

/// Whether the engine was restarted since it had the bridge `before`.
pub(super) async fn was_restarted(engine: &Engine, before: &str) -> Result<bool, EngineError> {
    let now = read_bridge(engine).await?;
    Ok(!before.is_empty() && !now.is_empty() && before != now)
}

/// Reads the engine's containers, images, networks and volumes.
pub(crate) async fn read_all(engine: &Engine, depth: Depth) -> Result<(), EngineError> {
    let bridge = read_bridge(engine).await?;
    let is_new = !bridge.is_empty() && bridge != engine.picture().bridge;
    read_containers(engine, if is_new { Depth::Full } else { depth }).await?;
    if is_new {
        engine.change(|picture| picture.bridge = bridge);
    }
    read_images(engine).await?;
    read_networks(engine).await?;
    read_volumes(engine).await
}

async fn list(engine: &Engine, path: &str) -> Result<Vec<Verbatim>, EngineError> {
    let list: Vec<Verbatim> = engine.target().get(path, ANSWER_TIMEOUT).await?;
    if list.len() > ENTRIES_MAX {
        Err(engine.target().nonsense(format!("{} entries in {path}", list.len())))
    } else {
        Ok(list)
    }
}

async fn read_containers(engine: &Engine, depth: Depth) -> Result<(), EngineError> {
    let listed = list(engine, "/containers/json?all=1").await?;
    let known = engine.picture().containers;
    let ids: BTreeSet<String> = listed.iter().map(|summary| id_of(summary)).collect();
    let is_wanted = |summary: &Verbatim| {
        depth == Depth::Full
            || known
                .get(&id_of(summary))
                .is_none_or(|record| differs(summary, &record.summary.read()))
    };
    let wanted = listed.into_iter().filter(is_wanted);
    let read = futures::stream::iter(wanted)
        .map(|summary| async move {
            let known = Record::unread(summary.clone());
            (inspect(engine, summary).await, known)
        })
        .buffer_unordered(INSPECTIONS);
    let mut read = std::pin::pin!(read);
    let mut unreadable = 0;
    while let Some((record, known)) = read.next().await {
        match record {
            Ok(Some(record)) => put(engine, record)?,
            // The container was removed in the meantime.
            Ok(None) => engine.change(|picture| picture.forget(&known.container.id)),
            Err(error @ (EngineError::Silent { .. } | EngineError::Nonsense { .. }))
                if unreadable < UNREADABLE_MAX && !(error.is_loss() && engine.is_lost()) =>
            {
                unreadable += 1;
                tracing::error!(
                    "Unable to update state of container \"{}\": {error}",
                    shown(&known.container.id, 64)
                );
                put(engine, with_known_details(engine, known).await)?;
            }
            Err(error) => return Err(error),
        }
    }
    for id in known.keys().filter(|id| !ids.contains(*id)) {
        // The container may have been created while the engine made the list.
        read_container(engine, id).await?;
    }
    Ok(())
}

/// The record of a container that is listed but can't be inspected. One that may have to be rescheduled keeps its
/// details, and its old list entry, so that the next refresh inspects it again if it has changed.
async fn with_known_details(engine: &Engine, listed: Record) -> Record {
    let known = engine.picture().containers.get(&listed.container.id).cloned();
    let Some(known) = known.filter(|known| known.wishes.is_rescheduled()) else { return listed };
    let mut record = Record::clone(&known);
    if listed.run.is_up() != known.run.is_up() {
        record.run = if listed.run.is_up() { listed.run } else { Run::Exited };
        record.is_interrupted = is_interrupted(engine, &record).await;
    }
    record
}

fn id_of(summary: &Value) -> String {
    summary["Id"].as_str().unwrap_or_default().to_owned()
}

/// Whether a container may have changed. Ignores the times in its status, which always differ.
fn differs(one: &Value, other: &Value) -> bool {
    let of = |summary: &Value| {
        let mut summary = summary.clone();
        if let Some(status) = summary.get_mut("Status") {
            let text = status.as_str().unwrap_or_default();
            *status = text.split_once('(').map_or("", |(_, note)| note).into();
        }
        summary
    };
    of(one) != of(other)
}

fn put(engine: &Engine, record: Record) -> Result<(), EngineError> {
    let mut is_kept = true;
    engine.change(|picture| {
        // Concurrent reads may finish in any order.
        let known = picture.containers.get(&record.container.id).and_then(|known| known.asked_at);
        if record.asked_at.is_none() || known <= record.asked_at {
            is_kept = picture.put(record);
        }
    });
    if is_kept {
        Ok(())
    } else {
        Err(engine.target().nonsense("its containers are larger than any are"))
    }
}

async fn inspect(engine: &Engine, summary: Verbatim) -> Result<Option<Record>, EngineError> {
    let id = id_of(&summary);
    let cpus = engine.picture().specs.cpus;
    let target = engine.target();
    let path = format!("/containers/{id}/json");
    let asked_at = Instant::now();
    match target.read(Method::GET, &path, HeaderMap::new(), None, ONE).await {
        Ok(bytes) => {
            let details: Value = target.parse(&bytes, ONE)?;
            if details["Id"] != summary["Id"] {
                return Err(target.nonsense(format!("another container in place of {id}")));
            }
            let mut record = Record::read(summary, details, cpus, bytes.len());
            record.asked_at = Some(asked_at);
            record.is_interrupted = is_interrupted(engine, &record).await;
            Ok(Some(record))
        }
        Err(error) if error.is_not_found() => Ok(None),
        Err(error) => Err(error),
    }
}

/// Whether a container ended because its engine did. An engine that shuts down stops listening before it stops its
/// containers, and an engine that was killed has a new bridge when it reports them.
async fn is_interrupted(engine: &Engine, record: &Record) -> bool {
    let id = &record.container.id;
    let picture = engine.picture();
    let has_ended = !record.run.is_up() && record.run != Run::Created;
    if !has_ended || !record.wishes.is_rescheduled() || picture.bridge.is_empty() {
        return false;
    }
    match picture.containers.get(id) {
        Some(known)
            if known.state.started_at == record.state.started_at
                && (known.is_interrupted || !known.run.is_up()) =>
        {
            return known.is_interrupted;
        }
        // The container was running, or has been started since.
        Some(_) => {}
        None if picture.was_at_rest(id, &record.state.started_at) => return false,
        None => {}
    }
    // A concurrent read may store the new bridge at any moment, so compare with the one that belongs to this picture.
    engine.target().reach(Unsent::Deliver).await.is_err()
        || was_restarted(engine, &picture.bridge).await.unwrap_or(true)
}

/// Reads one container again.
pub(crate) async fn read_container(engine: &Engine, id: &str) -> Result<(), EngineError> {
    let filters = encoded(&json!({ "id": [id] }).to_string());
    let path = format!("/containers/json?all=1&filters={filters}");
    let summaries: Vec<Verbatim> = engine.target().get(&path, ANSWER_TIMEOUT).await?;
    let summary = summaries.into_iter().find(|summary| summary["Id"] == id);
    let record = match summary {
        Some(summary) => inspect(engine, summary).await?,
        None => None,
    };
    match record {
        Some(record) => put(engine, record)?,
        None => engine.change(|picture| picture.forget(id)),
    }
    engine.change(|picture| picture.updated_at = SystemTime::now());
    Ok(())
}

/// Reads one container again, once the change that the engine is making to it is complete.
///
/// Docker publishes some events while it holds the container's lock, before it has updated its list of containers. An
/// inspection waits for that lock, but a list does not.
pub(super) async fn read_changing_container(engine: &Engine, id: &str) -> Result<(), EngineError> {
    let path = format!("/containers/{}/json", encoded(id));
    // Only the wait matters. The read below meets any error again.
    let _ = engine.target().read(Method::GET, &path, HeaderMap::new(), None, ONE).await;
    read_container(engine, id).await
}

pub(crate) async fn read_images(engine: &Engine) -> Result<(), EngineError> {
    let images = list(engine, "/images/json?all=1").await?;
    let images = images.into_iter().map(ImageRecord::read).collect();
    engine.change(|picture| picture.images = Arc::new(images));
    Ok(())
}

pub(crate) async fn read_networks(engine: &Engine) -> Result<(), EngineError> {
    let networks = list(engine, "/networks").await?;
    engine.change(|picture| picture.networks = Arc::new(networks));
    Ok(())
}

pub(crate) async fn read_volumes(engine: &Engine) -> Result<(), EngineError> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Answer {
        volumes: Option<Vec<Verbatim>>,
    }
    let answer: Answer = engine.target().get("/volumes", ANSWER_TIMEOUT).await?;
    let volumes = answer.volumes.unwrap_or_default();
    if volumes.len() > ENTRIES_MAX {
        return Err(engine.target().nonsense("too many volumes"));
    }
    engine.change(|picture| picture.volumes = Arc::new(volumes));
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

    use super::*;
    use crate::hostile::{Answer, engine, honest, manager, names, wait_for, wait_for_rows};

    #[tokio::test(flavor = "multi_thread")]
    async fn what_ended_with_its_engine_was_not_stopped() {
        for (later, expect) in [("bridge1", false), ("bridge2", true)] {
            let has_ended = Arc::new(AtomicBool::new(false));
            let ended = has_ended.clone();
            let (addr, _) = engine(move |path| {
                let has_ended = ended.load(Ordering::Relaxed);
                let (Answer::Json(mut answer), path) = (honest("n", path), path.split('?').next())
                else {
                    return honest("n", path);
                };
                match path.unwrap_or_default() {
                    "/networks/bridge" => {
                        answer = json!({"Id": if has_ended { later } else { "bridge1" }});
                    }
                    "/containers/json" if has_ended => answer[0]["State"] = "exited".into(),
                    path if path.starts_with("/containers/n") => {
                        answer["State"]["Running"] = (!has_ended).into();
                        answer["Config"]["Labels"] = json!({
                            "com.docker.swarm.reschedule-policies": "[\"on-node-failure\"]",
                        });
                    }
                    _ => {}
                }
                Answer::Json(answer)
            })
            .await;
            let manager = manager(&[&addr]);
            wait_for("its container", async || (names(&manager).await.len() == 1).then_some(()))
                .await;
            has_ended.store(true, Ordering::Relaxed);
            let record = wait_for("its end", async || {
                let found = manager.cluster.container("on-n")?;
                (!found.record.run.is_up()).then_some(found.record)
            })
            .await;
            assert_eq!((record.is_interrupted, record.should_run()), (expect, expect), "{later}");
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn what_was_made_anew_elsewhere_is_back_as_it_was() {
        for is_up in [true, false] {
            let phase = Arc::new(AtomicU8::new(0));
            let now = phase.clone();
            let (addr, _) = engine(move |path| {
                let phase = now.load(Ordering::Relaxed);
                let mut told = match honest("n", path) {
                    _ if phase == 1 => return Answer::Raw(Vec::new()),
                    Answer::Json(told) => told,
                    other => return other,
                };
                match path {
                    "/networks/bridge" => told = json!({"Id": format!("bridge{phase}")}),
                    path if path.starts_with("/containers/n") => {
                        told["State"]["Running"] = (is_up && phase == 0).into();
                        told["Config"]["Labels"] = json!({
                            "com.docker.swarm.reschedule-policies": "[\"on-node-failure\"]",
                        });
                    }
                    _ => {}
                }
                Answer::Json(told)
            })
            .await;
            let manager = manager(&[&addr]);
            wait_for_rows(&manager, "Status", |rows| rows == ["Healthy"]).await;
            phase.store(1, Ordering::Relaxed);
            wait_for_rows(&manager, "Status", |rows| rows == ["Unhealthy"]).await;
            let found = manager.cluster.container("on-n").expect("it is known");
            found.engine.change(|picture| picture.replace(&found.record.container.id));
            // The engine was restarted, but its containers were not.
            phase.store(2, Ordering::Relaxed);
            let back = wait_for("it", async || manager.cluster.container("on-n")).await;
            assert_eq!((back.record.run.is_up(), back.record.is_interrupted), (false, is_up));
        }
    }

    #[test]
    fn time_alone_is_no_difference() {
        let summary = |status: &str, state: &str| json!({"Status": status, "State": state});
        let old = summary("Up 5 seconds (healthy)", "running");
        for (status, state, expect) in [
            ("Up 6 seconds (healthy)", "running", false),
            ("Up 6 seconds (unhealthy)", "running", true),
            ("Up 6 seconds (healthy)", "paused", true),
        ] {
            assert_eq!(differs(&summary(status, state), &old), expect, "{status} {state}");
        }
    }
}
