//! Managers exchange what they know about engines. A replica that can't reach an engine, or has just started, asks the
//! primary. If it becomes the primary itself, it then knows what the engine had. A primary that has just started gets
//! this from the replicas.
//!
//! A replica that asks from another machine also shows the primary that its own link works.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use http::{HeaderMap, Method, Request, StatusCode};
use serde_json::Value;

use super::query::Query;
use super::reply::{Failure, Reply, empty, json as json_reply};
use super::{Manager, body_object};
use crate::engine::{Report, Target, Unsent};
use crate::leadership::Role;

/// How often a replica asks the primary while an engine is unreachable, and how long it waits for the answer.
const INTERVAL: Duration = Duration::from_secs(2);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Reports what this manager knows of the engine at this address.
pub(super) fn tell(manager: &Manager, addr: &str, query: &Query) -> Reply {
    if query.flag("remote") {
        manager.cluster.note_witness();
    }
    let engine = manager.cluster.engines().into_iter().find(|engine| engine.addr() == addr);
    let known = engine.and_then(|engine| engine.hearsay());
    json_reply(&known.ok_or_else(|| Failure::not_found(format!("No such engine: {addr}")))?)
}

/// Accepts what another manager knows of the engine at this address, if this one knows nothing.
pub(super) async fn take(manager: &Manager, addr: &str, request: Request<Body>) -> Reply {
    let engine = manager.cluster.engines().into_iter().find(|engine| engine.addr() == addr);
    let engine = engine.ok_or_else(|| Failure::not_found(format!("No such engine: {addr}")))?;
    let told = body_object(request).await?.to_string();
    let told: Report =
        serde_json::from_str(&told).map_err(|error| Failure::bad_request(error.to_string()))?;
    if engine.hearsay().is_none() {
        engine.hear(told);
    }
    empty(StatusCode::NO_CONTENT)
}

/// Runs for ever: keeps a replica's knowledge of engines that it can't reach in line with the primary's.
pub(crate) async fn listen(manager: Arc<Manager>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Role::Replica { primary: Some(primary) } = manager.leadership.role() else { continue };
        let target = Target::new(primary, manager.dial.clone());
        let engines = manager.cluster.engines().into_iter();
        for engine in engines.filter(|engine| engine.was_tried() && !engine.is_healthy()) {
            let path = format!("/engines/{}", engine.addr());
            // Only a connection tells whether the primary is on this machine.
            if target.reach(Unsent::Deliver).await.is_err() {
                break;
            }
            let question = format!("{path}?remote={}", !target.is_beside());
            match target.get::<Report>(&question, ANSWER_TIMEOUT).await {
                Ok(known) if !manager.leadership.is_primary() => engine.hear(known),
                Ok(_) => {}
                Err(error) if error.is_not_found() => {
                    let Some(own) = engine.hearsay() else { continue };
                    let body = serde_json::to_string(&own).ok();
                    let told: Result<Value, _> = target
                        .ask(Method::POST, &path, HeaderMap::new(), body, ANSWER_TIMEOUT)
                        .await;
                    if let Err(error) = told {
                        tracing::debug!(%error, "could not report an engine to the primary");
                    }
                }
                // If the primary can't be reached, try again later.
                Err(_) => break,
            }
        }
    }
}
