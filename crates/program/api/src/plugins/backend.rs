//! The interface to the engine's plugins. Their descriptions and privileges pass through as JSON.

use serde_json::{Map, Value};

use crate::Filters;
use crate::engine_backend::{BodyReader, EngineResult, ProgressStream};

/// What to install or to upgrade to.
#[derive(Debug, Clone)]
pub struct PullPlugin {
    /// The plugin in its registry.
    pub remote: String,
    /// Its name on this node; empty means that of its repository.
    pub name: String,
    /// The header `X-Registry-Auth`.
    pub auth: String,
    /// The privileges that the user granted.
    pub granted: Vec<Value>,
}

/// The managed plugins of a node.
#[swarm_base::boxed]
pub trait PluginBackend: Send + Sync {
    /// Describes the plugins.
    fn list(&self, filters: &Filters) -> EngineResult<Vec<Value>>;

    /// Describes a plugin.
    fn inspect(&self, name: &str) -> EngineResult<Value>;

    /// Creates a plugin from an archive.
    async fn create(&self, name: &str, archive: BodyReader) -> EngineResult<()>;

    /// What a plugin in a registry asks for.
    async fn privileges(&self, remote: &str, auth: &str) -> EngineResult<Value>;

    /// Pulls a plugin; returns its name on this node.
    async fn install(&self, request: PullPlugin) -> EngineResult<(String, ProgressStream)>;

    /// Replaces a plugin by another version.
    async fn upgrade(&self, request: PullPlugin) -> EngineResult<ProgressStream>;

    /// Sends a plugin to the registry in its name.
    async fn push(&self, name: &str, auth: &str) -> EngineResult<ProgressStream>;

    /// Starts a plugin.
    async fn enable(&self, name: &str, timeout_seconds: u64) -> EngineResult<()>;

    /// Stops a plugin.
    async fn disable(&self, name: &str, force: bool) -> EngineResult<()>;

    /// Changes a plugin's settings.
    async fn set(&self, name: &str, assignments: Vec<String>) -> EngineResult<()>;

    /// Removes a plugin.
    async fn remove(&self, name: &str, force: bool) -> EngineResult<()>;

    /// What its plugin reports about a volume. The API's model of a volume can't hold the values.
    async fn volume_status(&self, volume: &str) -> EngineResult<Map<String, Value>>;
}
