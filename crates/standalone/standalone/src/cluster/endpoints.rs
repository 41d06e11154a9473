//! Network endpoints of containers on networks that span engines.
//!
//! Engines with their own store (`--cluster-store`) keep each endpoint there, under its container's name. The endpoint
//! of a lost engine stays, and blocks its name and address, until another engine removes it by force.

use std::time::Duration;

use http::{HeaderMap, Method};
use serde_json::{Value, json};

use super::{Cluster, Found};
use crate::engine::{Engine, EngineError};

/// An engine may take this long, because it queries its store.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

impl Cluster {
    /// Removes the endpoint of a lost container from a network, through another engine that has the network. Returns
    /// none if there is no such engine.
    pub(crate) async fn free_endpoint(
        &self,
        network_id: &str,
        container: &str,
    ) -> Option<Result<(), EngineError>> {
        let slashed = format!("/{container}");
        // An engine that has a container of that name would disconnect its own container.
        let can_help = |engine: &Engine| {
            let picture = engine.picture();
            let mut named = picture.containers.values().flat_map(|record| &record.container.names);
            engine.is_healthy()
                && picture.networks.iter().any(|network| network["Id"] == network_id)
                && !named.any(|name| *name == slashed)
        };
        let engine = self.engines().into_iter().find(|engine| can_help(engine))?;
        let body = json!({"Container": container, "Force": true});
        let freed = post(&engine, &format!("/networks/{network_id}/disconnect"), &body).await;
        engine.note(&freed);
        Some(freed)
    }
}

/// Connects a container to a network on its engine.
pub(super) async fn connect(
    found: &Found,
    network: &str,
    endpoint: &Value,
) -> Result<(), EngineError> {
    let body = json!({"Container": found.record.container.id, "EndpointConfig": endpoint});
    let network = swarm_http::percent::encoded(network);
    post(&found.engine, &format!("/networks/{network}/connect"), &body).await
}

async fn post(engine: &Engine, path: &str, body: &Value) -> Result<(), EngineError> {
    let target = engine.target();
    let answer: Result<Value, _> = target
        .ask(Method::POST, path, HeaderMap::new(), Some(body.to_string()), ANSWER_TIMEOUT)
        .await;
    answer.map(drop)
}
