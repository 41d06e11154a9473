//! Ends a task when a container ends whose namespaces it shares. It would otherwise run on without a network.

use swarm_proto::ReasonKind;

use super::super::namespaces;
use super::ContainerController;
use crate::controller::{Controller as _, ControllerError, Progress};

const REASON: &str = "the task whose namespaces it shared has ended";

impl ContainerController {
    pub(super) async fn watch_with_partners(&self) -> Result<Progress, ControllerError> {
        tokio::select! {
            biased;
            progress = self.watch_attended() => return progress,
            () = self.partner_has_ended() => {}
        }
        self.shutdown().await?;
        Err(ControllerError::Fatal(ReasonKind::Interrupted.into(), REASON.to_owned()))
    }

    async fn partner_has_ended(&self) {
        let partners = namespaces::partners(&self.engine, &self.name);
        if partners.is_empty() {
            return std::future::pending().await;
        }
        let health = self.engine.health();
        // An error means that the partner's container is gone.
        let ends = partners.iter().map(|id| Box::pin(health.wait_ended(id)));
        drop(futures::future::select_all(ends).await);
    }
}
