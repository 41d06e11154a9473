//! The fake engine has no container that could be changed.

use bollard_stubs::models::ContainerUpdateBody;

use super::engine::FakeEngine;
use crate::engine_backend::EngineResult;
use crate::engine_backend::changes::ContainerChanges;
use crate::error::ApiError;

#[swarm_base::boxed]
impl ContainerChanges for FakeEngine {
    async fn pause_container(&self, id: &str) -> EngineResult<()> {
        Err(ApiError::not_found(id))
    }

    async fn unpause_container(&self, id: &str) -> EngineResult<()> {
        Err(ApiError::not_found(id))
    }

    async fn update_container(
        &self,
        id: &str,
        _: ContainerUpdateBody,
    ) -> EngineResult<Vec<String>> {
        Err(ApiError::not_found(id))
    }
}
