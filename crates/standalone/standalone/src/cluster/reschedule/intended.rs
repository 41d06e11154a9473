//! Applies user commands to copies that missed them, see [`intents`](crate::cluster::intents).

use std::sync::Arc;

use futures::future::join_all;
use http::{HeaderMap, Method};
use serde_json::Value;

use super::{ANSWER_TIMEOUT, Watchdog, delete, forget, swarm_id};
use crate::cluster::intents::{Order, Verbatim};
use crate::cluster::{Cluster, Found};
use crate::engine::{EngineError, Run, read_container};
use crate::text::parse_rfc3339;

impl Watchdog {
    /// Applies the users' commands.
    pub(super) async fn obey_users(&self) {
        let mut all = self.containers();
        all.retain(|found| self.cluster.order(found).is_some());
        join_all(all.into_iter().map(|found| self.obey(found))).await;
    }

    async fn obey(&self, found: Found) {
        let cluster = &self.cluster;
        let Some(_lock) = cluster.lock_for_watchdog(swarm_id(&found)) else { return };
        match cluster.order(&found) {
            None => {}
            Some(Order::Rest) => put_at_rest(&found),
            Some(_) if !cluster.is_in_charge() => {}
            Some(Order::Remove) if !found.engine.is_healthy() => forget(&found),
            Some(Order::Remove) => {
                // The user may have wanted to keep the volumes of the copy that they removed.
                let id = &found.record.container.id;
                let is_surplus =
                    cluster.intent(&found).is_some_and(|intent| !intent.was_sent_to(id));
                delete(&found, is_surplus).await;
            }
            Some(Order::Stop) => drop(stop(&found).await),
        }
    }
}

impl Cluster {
    /// Stops a copy that has missed a stop, before a user starts it. Its engine may still be about to carry that out.
    pub(crate) async fn finish_stop(&self, found: &Found) -> Result<(), EngineError> {
        if self.order(found) == Some(Order::Stop) { stop(found).await } else { Ok(()) }
    }

    /// What this copy still has to do.
    pub(in crate::cluster) fn order(&self, found: &Found) -> Option<Order> {
        let intent = self.intent(found)?;
        let record = &found.record;
        let picture = found.engine.picture();
        let started = parse_rfc3339(&record.state.started_at);
        intent.order(Verbatim {
            container: &record.container.id,
            answers: found.engine.is_healthy(),
            is_up: record.run.is_up(),
            is_interrupted: record.is_interrupted,
            is_new: record.run == Run::Created,
            started: started.map(|time| picture.specs.in_own_time(time)),
            // A replica may not know yet that a user has started the container again.
            back_at: picture.back_at.filter(|_| self.is_in_charge()),
        })
    }
}

/// Marks the container as stopped by its user in the engine's recorded state.
fn put_at_rest(found: &Found) {
    let mut record = (*found.record).clone();
    record.is_interrupted = false;
    if record.run.is_up() {
        record.run = Run::Exited;
    }
    found.engine.change(|picture| {
        // The engine may be back, and may have reported a newer state.
        let known = picture.containers.get(&record.container.id);
        if known.is_some_and(|known| Arc::ptr_eq(known, &found.record)) {
            // The record has not grown, so the size limit still holds.
            picture.put(record);
        }
    });
}

async fn stop(found: &Found) -> Result<(), EngineError> {
    let id = &found.record.container.id;
    let node = found.engine.name();
    let path = format!("/containers/{id}/stop");
    let target = found.engine.target();
    let stopped: Result<Value, EngineError> =
        target.ask(Method::POST, &path, HeaderMap::new(), None, ANSWER_TIMEOUT).await;
    let read = match stopped {
        Ok(_) => read_container(&found.engine, id).await,
        Err(error) => Err(error),
    };
    match &read {
        Ok(()) => {
            tracing::info!(
                "Stopped container {id} on node {node}: its user had stopped another copy"
            )
        }
        Err(error) => tracing::error!("Failed to stop container {id} on node {node}: {error}"),
    }
    read
}
