//! What configs and secrets share when they get new data. `swarm_orchestrator::versions` makes the changes.

use std::time::Duration;

use swarm_orchestrator::versions::{is_hidden, public_name};
use swarm_store::Object;
use tonic::Status;

use super::Control;

/// How long a client waits for services that did not fit into the transaction. They follow in any case.
const FOLLOW_MAX: Duration = Duration::from_secs(10);

/// Refuses to change an old version.
pub(super) fn check_newest(kind: &str, stored: &impl Object) -> Result<(), Status> {
    if !is_hidden(stored.name()) {
        return Ok(());
    }
    let id = stored.id();
    let name = public_name(stored.name());
    Err(Status::failed_precondition(format!(
        "{kind} {id} is an old version of {name}: update it by its name"
    )))
}

/// Waits until all services use the new version, so that a client's next request finds them as they will stay.
pub(super) async fn await_services(control: &Control) {
    let settled = control.store.settled(control.store.view().version());
    // The change is committed either way.
    let _ = tokio::time::timeout(FOLLOW_MAX, settled).await;
}
