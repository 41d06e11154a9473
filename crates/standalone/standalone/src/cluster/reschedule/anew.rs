//! Gets a container running again: recreates it on another engine with all its networks, or starts it where it is.

use http::{HeaderMap, Method};
use serde_json::Value;
use swarm_http::json::Object;

use super::recipe::{Endpoint, body, endpoints};
use super::{ANSWER_TIMEOUT, remove};
use crate::cluster::endpoints::connect;
use crate::cluster::{Cluster, CreateError, Creation, Found};
use crate::engine::{Document, EngineError, read_container};

/// An engine's error if another engine had a container of that name in a shared network.
const ENDPOINT_TAKEN: &str = "already exists in network";

/// Why a container does not run again.
#[derive(Debug, thiserror::Error)]
pub(super) enum RescheduleError {
    #[error("Failed to start container {id} again: {cause}")]
    StartAgain { id: String, cause: EngineError },
    #[error("container {0} has no name")]
    NoName(String),
    #[error("nothing is known of container {0}")]
    NoDetails(String),
    #[error("Failed to reschedule container {id}: {cause}")]
    Recipe { id: String, cause: swarm_http::json::Error },
    #[error("Failed to reschedule container {id}: {cause}")]
    Create { id: String, cause: CreateError },
    #[error("container {0} is gone at once")]
    CopyGone(String),
    #[error("Failed to start rescheduled container {id}: {cause}")]
    StartCopy { id: String, cause: EngineError },
}

/// Starts a container that ended with its engine. If it shares a namespace or volumes with a container that has moved,
/// it is rescheduled as well.
pub(super) async fn start_again(cluster: &Cluster, found: &Found) -> Result<(), RescheduleError> {
    let id = &found.record.container.id;
    tracing::info!("Container {id} ended with its engine {}, starting it", found.engine.name());
    match start(found).await {
        Ok(()) => Ok(()),
        Err(error) if error.is_connection() => {
            Err(RescheduleError::StartAgain { id: id.clone(), cause: error })
        }
        Err(error) => {
            tracing::warn!("Failed to start container {id} again: {error}");
            // A user may have removed it in the meantime.
            if read_container(&found.engine, id).await.is_ok()
                && !found.engine.picture().containers.contains_key(id)
            {
                return Ok(());
            }
            run_elsewhere(cluster, found, None).await
        }
    }
}

/// Like [`try_elsewhere`], but retries once if only the endpoints of the lost container were in the way.
pub(super) async fn run_elsewhere(
    cluster: &Cluster,
    lost: &Found,
    made: Option<Found>,
) -> Result<(), RescheduleError> {
    match try_elsewhere(cluster, lost, made).await {
        // Free the endpoints only now: if the lost engine comes back, its container needs them.
        Err(error)
            if error.to_string().contains(ENDPOINT_TAKEN)
                && free_endpoints(cluster, lost).await =>
        {
            tracing::info!("{error}; trying again without the endpoints of the lost container");
            try_elsewhere(cluster, lost, None).await
        }
        outcome => outcome,
    }
}

/// Recreates a lost container unless that was done already, connects the copy to its other networks, and starts it if
/// the original ran. A copy that can't be finished is removed again: another engine may succeed, or the same one later.
async fn try_elsewhere(
    cluster: &Cluster,
    lost: &Found,
    made: Option<Found>,
) -> Result<(), RescheduleError> {
    let made = match made {
        Some(made) => made,
        None => make_anew(cluster, lost).await?,
    };
    let made_id = &made.record.container.id;
    let finished = finish(lost, &made).await;
    if finished.as_ref().is_err_and(|error| !error.is_connection()) {
        remove(&made).await;
    }
    finished.map_err(|cause| RescheduleError::StartCopy { id: made_id.clone(), cause })
}

/// Removes a lost container from networks that other engines share. Returns whether it was in one.
async fn free_endpoints(cluster: &Cluster, lost: &Found) -> bool {
    let name = lost.record.name();
    let mut is_freed = false;
    for endpoint in networks(lost) {
        match cluster.free_endpoint(&endpoint.network_id, name).await {
            Some(Ok(())) => is_freed = true,
            Some(Err(error)) => tracing::warn!(
                "Failed to remove network endpoint from old container {name}: {error}"
            ),
            // A local network is lost with its engine.
            None => {}
        }
    }
    is_freed
}

async fn finish(lost: &Found, made: &Found) -> Result<(), EngineError> {
    let id = &lost.record.container.id;
    let made_id = &made.record.container.id;
    let mut lacking = networks(lost);
    for endpoint in networks(made) {
        lacking.retain(|other| other.network != endpoint.network);
    }
    for endpoint in lacking {
        connect(made, &endpoint.network, &endpoint.settings).await?;
    }
    if lost.record.should_run() && !runs_again(lost) {
        tracing::info!("Container {id} was running, starting container {made_id}");
        return start(made).await;
    }
    read_container(&made.engine, made_id).await
}

/// Whether the engine came back with the container running while the copy was being created.
fn runs_again(lost: &Found) -> bool {
    let known = lost.engine.picture().containers.get(&lost.record.container.id).cloned();
    lost.engine.is_healthy() && known.is_some_and(|known| known.run.is_up())
}

async fn start(found: &Found) -> Result<(), EngineError> {
    let id = &found.record.container.id;
    let path = format!("/containers/{id}/start");
    let target = found.engine.target();
    let _: Value = target.ask(Method::POST, &path, HeaderMap::new(), None, ANSWER_TIMEOUT).await?;
    read_container(&found.engine, id).await
}

/// The container's networks, as last reported by its engine.
pub(super) fn networks(found: &Found) -> Vec<Endpoint> {
    let details = found.record.details.as_ref().map(Document::read);
    details.map_or_else(Vec::new, |details| endpoints(&details))
}

async fn make_anew(cluster: &Cluster, lost: &Found) -> Result<Found, RescheduleError> {
    let id = &lost.record.container.id;
    let name = lost.record.name();
    if name.is_empty() {
        return Err(RescheduleError::NoName(id.clone()));
    }
    // Details are missing only for containers that are never rescheduled.
    let details = lost.record.details.as_ref();
    let details = details.ok_or_else(|| RescheduleError::NoDetails(id.clone()))?;
    let picture = lost.engine.picture();
    let name_of = |id: &str| picture.name_of(id);
    let body = Object::of(&body(&details.read(), lost.record.container.cpus, &name_of));
    let body = body.map_err(|cause| RescheduleError::Recipe { id: id.clone(), cause })?;
    let successor_to = Some(lost.engine.addr().to_owned());
    let creation = Creation { name: name.to_owned(), body, auth: None, successor_to };
    let made = cluster.create(creation).await;
    let made = made.map_err(|cause| RescheduleError::Create { id: id.clone(), cause })?;
    let found = cluster.container(&made);
    let found = found.ok_or_else(|| RescheduleError::CopyGone(made.clone()))?;
    tracing::info!(
        "Rescheduled container {id} from {} to {} as {made}",
        lost.engine.name(),
        found.engine.name()
    );
    Ok(found)
}
