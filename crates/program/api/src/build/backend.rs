//! The interface to the daemon's builder.

use std::collections::{BTreeMap, HashMap};

use bollard_stubs::models::HostConfig;
use futures::future::BoxFuture;
use http::HeaderMap;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use serde_json::Value;

use crate::engine_backend::{BodyReader, EngineResult, ProgressStream};

/// A client's connection after its upgrade to HTTP/2.
pub type BuildConnection = TokioIo<Upgraded>;

/// The parameters of `POST /build`.
#[derive(Default)]
pub struct BuildOptions {
    /// Whether the client speaks version 2, with a session and BuildKit's progress messages.
    pub is_buildkit: bool,
    /// The ID by which the client cancels the build or uploads its context; may be empty.
    pub id: String,
    /// The ID of the client's session; may be empty.
    pub session: String,
    /// Where the context is; empty for the body.
    pub remote: String,
    /// The Dockerfile's path.
    pub dockerfile: Option<String>,
    /// The names of the image.
    pub tags: Vec<String>,
    /// The stage to build.
    pub target: Option<String>,
    /// The build arguments that have a value.
    pub arguments: BTreeMap<String, String>,
    /// The labels of the image.
    pub labels: BTreeMap<String, String>,
    /// The platform to build for.
    pub platform: Option<String>,
    /// Whether all steps run again.
    pub no_cache: bool,
    /// Whether base images are pulled.
    pub pull: bool,
    /// Whether only the image's ID is shown.
    pub is_quiet: bool,
    /// The images of `--cache-from`.
    pub cache_from: Vec<String>,
    /// The types and attributes of `--output`.
    pub outputs: Vec<(String, HashMap<String, String>)>,
    /// The settings of the steps' containers.
    pub host: HostConfig,
    /// The header `X-Registry-Config`.
    pub registry_config: String,
}

/// The parameters of `POST /build/prune`. A size of 0 is not set.
#[derive(Debug, Default)]
pub struct PruneBuildCache {
    /// Whether records that images share are removed too.
    pub all: bool,
    /// The filters, with known keys.
    pub filters: BTreeMap<String, Vec<String>>,
    /// How much of the cache stays.
    pub reserved_bytes: u64,
    /// How large the cache may be.
    pub used_bytes_max: u64,
    /// How much of the disk must be free.
    pub free_bytes_min: u64,
}

/// Builds images.
#[swarm_base::boxed]
pub trait BuildBackend: Send + Sync {
    /// Whether clients that can choose should use BuildKit's protocol.
    fn prefers_buildkit(&self) -> bool;

    /// Starts a build. Dropping the stream ends it.
    async fn build(&self, options: BuildOptions, body: BodyReader) -> EngineResult<ProgressStream>;

    /// Ends the build with this ID, if there is one.
    fn cancel(&self, id: &str);

    /// What the image with this ID was built from, if that is known.
    fn inputs(&self, image_id: &str) -> Option<Value>;

    /// Serves BuildKit's API until the connection ends.
    fn serve_grpc(&self, connection: BuildConnection) -> BoxFuture<'static, ()>;

    /// Uses a connection for calls to the client until it ends.
    fn serve_session(
        &self,
        headers: HeaderMap,
        connection: BuildConnection,
    ) -> BoxFuture<'static, ()>;

    /// Describes the records of the cache.
    async fn cache_usage(&self) -> EngineResult<Vec<Value>>;

    /// Removes records of the cache; returns their IDs and bytes.
    async fn prune_cache(&self, options: PruneBuildCache) -> EngineResult<(Vec<String>, u64)>;
}
