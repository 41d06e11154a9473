//! The part of the interface to the engine that copies files into and out of containers.

use bytes::Bytes;
use futures::stream::BoxStream;
pub use swarm_docker_values::copy::{ExtractOptions, PathStat};

use super::{BodyReader, EngineResult};

/// A tar archive, in pieces. If it is incomplete, its last item is an error.
pub type ArchiveStream = BoxStream<'static, EngineResult<Bytes>>;

/// The files of a node's containers.
#[swarm_base::boxed]
pub trait ContainerFiles {
    /// Describes a path.
    async fn stat_path(&self, id: &str, path: &str) -> EngineResult<PathStat>;
    /// Describes and packs a path.
    async fn archive_path(&self, id: &str, path: &str) -> EngineResult<(PathStat, ArchiveStream)>;
    /// Unpacks an archive into a directory.
    async fn extract_archive(
        &self,
        id: &str,
        path: &str,
        options: ExtractOptions,
        archive: BodyReader,
    ) -> EngineResult<()>;
    /// Packs a container's root, without its mounts.
    async fn export_container(&self, id: &str) -> EngineResult<ArchiveStream>;
}
