//! The files of the fake engine's container: there are none.

use super::engine::FakeEngine;
use crate::engine_backend::files::{ArchiveStream, ContainerFiles, ExtractOptions, PathStat};
use crate::engine_backend::{BodyReader, EngineResult};
use crate::error::ApiError;

#[swarm_base::boxed]
impl ContainerFiles for FakeEngine {
    async fn stat_path(&self, _: &str, path: &str) -> EngineResult<PathStat> {
        Err(ApiError::not_found(path))
    }

    async fn archive_path(&self, _: &str, path: &str) -> EngineResult<(PathStat, ArchiveStream)> {
        Err(ApiError::not_found(path))
    }

    async fn extract_archive(
        &self,
        _: &str,
        path: &str,
        _: ExtractOptions,
        _: BodyReader,
    ) -> EngineResult<()> {
        Err(ApiError::not_found(path))
    }

    async fn export_container(&self, id: &str) -> EngineResult<ArchiveStream> {
        Err(ApiError::not_found(id))
    }
}
