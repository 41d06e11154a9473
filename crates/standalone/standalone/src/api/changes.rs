//! Starts, stops, renames and removes containers. A container may have several copies, and an engine may fail at any
//! point of a request, so commands are recorded as intents before they are sent.

use std::time::Duration;

use axum::body::Body;
use http::{HeaderMap, Method, Request, StatusCode};
use serde_json::Value;
use swarm_http::percent::{encoded, encoded_name};

use super::Manager;
use super::containers::{ANSWER_TIMEOUT, called, find, note_failure};
use super::forward::forward;
use super::query::Query;
use super::reply::{Failure, Reply, empty};
use crate::cluster::{Deed, Found, Unclear, UserLock, is_moved, swarm_id};
use crate::engine::{EngineError, read_container};

/// How long a command waits while its container is being rescheduled. That takes longer only if an image is pulled.
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) async fn remove(manager: &Manager, name: &str, query: &Query, raw_query: &str) -> Reply {
    let missing = format!("Container {name} not found");
    let _lock = lock(manager, name, &missing).await?;
    let found = called(manager, name, missing)?;
    if query.flag("link") {
        // Removing a link takes the link's name, and leaves the container.
        let path = format!("/containers/{}{raw_query}", encoded_name(own_name(&found, name)));
        tell(&found, Method::DELETE, &path).await?;
        read_container(&found.engine, &found.record.container.id).await?;
    } else if is_moved(&found) {
        remove_copies(manager, &found, query.flag("force"), raw_query).await?;
    } else {
        remove_copy(&found, raw_query).await?;
    }
    manager.cluster.remember(&found).await?;
    empty(StatusCode::NO_CONTENT)
}

/// Removes all copies of a container. Those that are out of reach are left to the watchdog.
async fn remove_copies(
    manager: &Manager,
    found: &Found,
    is_forced: bool,
    raw_query: &str,
) -> Result<(), Failure> {
    let cluster = &manager.cluster;
    let earlier = cluster.intent(found);
    let should_succeed = found.engine.is_healthy() && (is_forced || !found.record.run.is_up());
    if should_succeed {
        cluster.note_intent(found, Deed::Removing).await?;
    }
    if let Err(error) = remove_copy(found, raw_query).await
        && !error.is_not_found()
    {
        if should_succeed && !error.is_uncertain() {
            cluster.retract_intent(found, earlier).await?;
        }
        return Err(error.into());
    }
    if !should_succeed {
        cluster.note_intent(found, Deed::Removing).await?;
    }
    for other in cluster.copies(found) {
        if let Err(error) = remove_copy(&other, raw_query).await {
            tracing::debug!(addr = other.engine.addr(), %error, "a copy will be removed later");
        }
    }
    Ok(())
}

async fn remove_copy(found: &Found, raw_query: &str) -> Result<(), EngineError> {
    let id = &found.record.container.id;
    let path = format!("/containers/{}{raw_query}", encoded_name(id));
    let removed = tell(found, Method::DELETE, &path).await;
    if removed.as_ref().err().is_none_or(EngineError::is_not_found) {
        found.engine.change(|picture| picture.forget(id));
    }
    removed
}

/// A container's name without its engine's: `web/db` for `node-1/web/db`.
fn own_name<'n>(found: &'n Found, name: &'n str) -> &'n str {
    let own = found.record.container.names.iter().map(|own| own.trim_start_matches('/'));
    let is_meant = |own: &&str| {
        name.strip_suffix(own).is_some_and(|node| node.is_empty() || node.ends_with('/'))
    };
    own.filter(is_meant).max_by_key(|own| own.len()).unwrap_or(name)
}

pub(super) async fn rename(manager: &Manager, name: &str, query: &Query) -> Reply {
    let missing = format!("No such container {name}");
    let _lock = lock(manager, name, &missing).await?;
    let found = find(manager, name, missing)?;
    let wanted = query.text("name").trim_start_matches('/');
    let slashed = format!("/{wanted}");
    let is_taken = |found: &Found| found.record.container.names.contains(&slashed);
    if manager.cluster.containers().iter().any(is_taken) {
        let message = format!(
            "Conflict: The name {wanted} is already assigned. You have to delete (or rename) that container to be able to assign {wanted} to a container again."
        );
        return Err(Failure::new(StatusCode::CONFLICT, message));
    }
    let path = format!("/containers/{}/rename?name={}", found.record.container.id, encoded(wanted));
    tell(&found, Method::POST, &path).await?;
    manager.cluster.cancel_intent(swarm_id(&found), wanted).await?;
    // No copy of the container may come back under the old name.
    manager.cluster.note_intent(&found, Deed::Removed).await?;
    read_container(&found.engine, &found.record.container.id).await?;
    manager.cluster.remember(&found).await?;
    empty(StatusCode::NO_CONTENT)
}

async fn tell(found: &Found, method: Method, path: &str) -> Result<(), EngineError> {
    let answer: Result<Value, EngineError> =
        found.engine.target().ask(method, path, HeaderMap::new(), None, ANSWER_TIMEOUT).await;
    found.engine.note(&answer);
    answer.map(drop)
}

/// Passes a change on to the container's engine, and returns the response.
pub(super) async fn pass(
    manager: &Manager,
    name: &str,
    verb: &str,
    request: Request<Body>,
) -> Reply {
    let missing = format!("No such container: {name}");
    let _lock = lock(manager, name, &missing).await?;
    let cluster = &manager.cluster;
    let found = find(manager, name, missing)?;
    let id = &found.record.container.id;
    let earlier = cluster.intent(&found);
    let is_start = ["start", "restart"].contains(&verb);
    if is_start {
        cluster.finish_stop(&found).await?;
        cluster.note_intent(&found, Deed::Wanted).await?;
    } else if verb == "stop" {
        cluster.note_intent(&found, Deed::Stopped).await?;
    }
    let response = forward(&found.engine, request, &format!("/containers/{id}/{verb}")).await?;
    let is_done = response.status().is_success() || response.status() == StatusCode::NOT_MODIFIED;
    match read_container(&found.engine, id).await {
        // The container may have ended with its engine, and nothing says that it should run.
        Err(error) if is_done && is_start && is_moved(&found) => return Err(error.into()),
        read => note_failure(&found.engine, read),
    }
    match (verb, is_done) {
        ("stop", false) => cluster.retract_intent(&found, earlier).await?,
        ("kill", true) if has_ended(&found) => cluster.note_intent(&found, Deed::Stopped).await?,
        (_, true) => cluster.remember(&found).await?,
        (_, false) => {}
    }
    Ok(response)
}

/// Whether a container that was running has stopped.
fn has_ended(found: &Found) -> bool {
    let known = found.engine.picture().containers.get(&found.record.container.id).cloned();
    known.is_none_or(|known| !known.run.is_up())
}

/// Keeps the watchdog away from a container, and brings its copies up to date, so that its name leads to the right one.
async fn lock(manager: &Manager, name: &str, missing: &str) -> Result<UserLock, Failure> {
    let cluster = &manager.cluster;
    cluster.take_charge().await?;
    be_sure(manager, name, missing)?;
    let found = called(manager, name, missing.to_owned())?;
    let lock = tokio::time::timeout(LOCK_TIMEOUT, cluster.lock_for_user(swarm_id(&found))).await;
    let lock = lock.map_err(|_| {
        Failure::new(StatusCode::CONFLICT, format!("Container {name} is being rescheduled"))
    })?;
    let copies = cluster.copies(&found);
    if copies.len() > 1 {
        for copy in copies.iter().filter(|copy| copy.engine.is_healthy()) {
            note_failure(
                &copy.engine,
                read_container(&copy.engine, &copy.record.container.id).await,
            );
        }
    }
    Ok(lock)
}

/// Fails if the container may exist on an engine that this manager has never reached. Clients rely on the answer that a
/// container does not exist.
fn be_sure(manager: &Manager, name: &str, missing: &str) -> Result<(), Failure> {
    if matches!(manager.cluster.container_called(name), Err(Unclear::Nothing))
        && let Some(unknown) = manager.cluster.never_reached()
    {
        return Err(Failure::internal(format!(
            "{missing}: it may be on {unknown}, which has not answered since this manager began"
        )));
    }
    Ok(())
}
