//! Implements [`ContainerChanges`] with the embedded engine.

use bollard_stubs::models::ContainerUpdateBody;
use swarm_api::engine_backend::EngineResult;
use swarm_api::engine_backend::changes::ContainerChanges;

use super::EmbeddedEngine;
use super::error::refused;

#[swarm_base::boxed]
impl ContainerChanges for EmbeddedEngine {
    async fn pause_container(&self, id: &str) -> EngineResult<()> {
        self.engine.pause(id).await.map_err(refused)
    }

    async fn unpause_container(&self, id: &str) -> EngineResult<()> {
        self.engine.unpause(id).await.map_err(refused)
    }

    async fn update_container(
        &self,
        id: &str,
        body: ContainerUpdateBody,
    ) -> EngineResult<Vec<String>> {
        self.engine.update(id, body).await.map_err(refused)
    }
}
