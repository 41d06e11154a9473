//! What a build asks of its client: directories, secrets, SSH agents and credentials.

use std::path::Path;

use swarm_base::error::Result;
use swarm_registry::RegistryAuth;
use tokio::net::UnixStream;

/// The client of a build. Dropping a future cancels its call.
#[swarm_base::boxed]
pub trait Client: Send + Sync {
    /// A text that is the same whenever this client builds from the same directory, so that its copy can be reused.
    fn directory_key(&self, name: &str) -> String;

    /// Makes `copy` equal to the selected part of a directory, and reports the bytes received so far. `copy` has what
    /// an earlier call left there. Files that it writes should get their [digest](crate::remember_digest).
    async fn sync_directory(
        &self,
        selection: &Selection,
        copy: &Path,
        received: &(dyn Fn(u64) + Send + Sync),
    ) -> Result<()>;

    /// A secret, if the client has it.
    async fn secret(&self, id: &str) -> Result<Option<Vec<u8>>>;

    /// Whether the client has this SSH agent.
    async fn has_agent(&self, id: &str) -> Result<bool>;

    /// Connects a step's connection to the agent, until one of them ends.
    async fn forward_agent(&self, id: &str, connection: UnixStream) -> Result<()>;

    /// The credentials for a registry, whose host is given as in a reference.
    async fn credentials(&self, registry: &str) -> Result<RegistryAuth>;
}

/// A part of a client's directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Selection {
    /// The directory's name at the client.
    pub name: String,
    /// Only these paths, and what links among them lead to. They may have wildcards. Empty for everything.
    pub paths: Vec<String>,
    /// The patterns of `.dockerignore`.
    pub exclude: Vec<String>,
}
