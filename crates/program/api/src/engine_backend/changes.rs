//! The part of the interface to the engine that changes a container while it runs.

use bollard_stubs::models::ContainerUpdateBody;

use super::EngineResult;

/// Changes to a node's containers.
#[swarm_base::boxed]
pub trait ContainerChanges {
    /// Freezes a container's processes.
    async fn pause_container(&self, id: &str) -> EngineResult<()>;
    /// Lets them continue.
    async fn unpause_container(&self, id: &str) -> EngineResult<()>;
    /// Changes the limits and the restart policy, and returns warnings.
    async fn update_container(
        &self,
        id: &str,
        body: ContainerUpdateBody,
    ) -> EngineResult<Vec<String>>;
}
