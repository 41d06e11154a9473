//! The part of the interface to the engine that makes images of containers and sends images out.

use bollard_stubs::models::ContainerConfig;
use serde::Deserialize;

use super::files::ArchiveStream;
use super::{EngineResult, ProgressStream};
use crate::Filters;

/// The parameters of `docker commit`.
#[derive(Debug, Clone, Default)]
pub struct CommitContainer {
    /// Repository and tag of the new image; untagged if empty.
    pub reference: String,
    /// The image's author.
    pub author: String,
    /// The commit message.
    pub comment: String,
    /// Settings that replace the container's.
    pub config: ContainerConfig,
    /// Dockerfile instructions to apply.
    pub changes: Vec<String>,
    /// Whether a running container is paused meanwhile.
    pub pause: bool,
}

/// The body of `docker login`. It has no `Debug`, so that it can't be logged.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Credentials {
    /// The registry, as a host or a URL.
    pub serveraddress: Option<String>,
    /// The user's name.
    pub username: Option<String>,
    /// The user's password.
    pub password: Option<String>,
    /// `NAME:PASSWORD` in Base64.
    pub auth: Option<String>,
    /// A token for the registry.
    pub registrytoken: Option<String>,
    /// A token for the registry's token service.
    pub identitytoken: Option<String>,
}

/// How images are made and leave a node. `auth` is the header `X-Registry-Auth` as sent.
#[swarm_base::boxed]
pub trait ImageTransfer {
    /// Makes an image of a container, and returns its ID.
    async fn commit_container(&self, id: &str, options: CommitContainer) -> EngineResult<String>;
    /// Packs images, which must match the platform if one is given.
    async fn save_images(
        &self,
        names: Vec<String>,
        platform: Option<String>,
    ) -> EngineResult<ArchiveStream>;
    /// Pushes an image, or all tags of a repository.
    async fn push_image(
        &self,
        reference: &str,
        platform: Option<String>,
        auth: &str,
    ) -> EngineResult<ProgressStream>;
    /// Searches a registry; returns a JSON array. A `limit` of 0 is the default.
    async fn search_images(
        &self,
        term: &str,
        limit: i64,
        filters: Filters,
        auth: &str,
    ) -> EngineResult<serde_json::Value>;
    /// Checks credentials with their registry; returns the identity token, if it has one.
    async fn authenticate(&self, credentials: Credentials) -> EngineResult<Option<String>>;
}
