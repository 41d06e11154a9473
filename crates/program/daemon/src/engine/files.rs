//! Implements [`ContainerFiles`] with the embedded engine.

use futures::{StreamExt, TryStreamExt};
use swarm_api::engine_backend::files::{ArchiveStream, ContainerFiles, ExtractOptions, PathStat};
use swarm_api::engine_backend::{BodyReader, EngineResult};

use super::EmbeddedEngine;
use super::error::refused;

#[swarm_base::boxed]
impl ContainerFiles for EmbeddedEngine {
    async fn stat_path(&self, id: &str, path: &str) -> EngineResult<PathStat> {
        self.engine.files().stat_path(id, path).await.map_err(refused)
    }

    async fn archive_path(&self, id: &str, path: &str) -> EngineResult<(PathStat, ArchiveStream)> {
        let (stat, archive) = self.engine.files().archive_path(id, path).await.map_err(refused)?;
        Ok((stat, archive.map_err(refused).boxed()))
    }

    async fn extract_archive(
        &self,
        id: &str,
        path: &str,
        options: ExtractOptions,
        archive: BodyReader,
    ) -> EngineResult<()> {
        self.engine.files().extract_archive(id, path, options, archive).await.map_err(refused)
    }

    async fn export_container(&self, id: &str) -> EngineResult<ArchiveStream> {
        Ok(self.engine.files().export(id).await.map_err(refused)?.map_err(refused).boxed())
    }
}
