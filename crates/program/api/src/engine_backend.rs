//! The interface to this node's container engine.
//!
//! Requests and responses are the Engine API's own models; the handlers only add HTTP. The embedded engine implements
//! it, and so do fakes in tests.

pub mod changes;
pub mod files;
pub mod lookup;
pub mod transfer;

use std::pin::Pin;

use bollard_stubs::models::{
    ContainerCreateBody, ContainerCreateResponse, ContainerInspectResponse, ContainerPruneResponse,
    ContainerStatsResponse, ContainerTopResponse, ContainerWaitResponse, DistributionInspect,
    EndpointSettings, EventMessage, ExecConfig, ExecInspectResponse, FilesystemChange,
    ImageDeleteResponseItem, ImageHistoryResponseItem, ImageInspect, ImagePruneResponse,
    ImageSummary, NetworkCreateRequest, NetworkInspect, SystemInfo, Volume, VolumeCreateRequest,
    VolumePruneResponse,
};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use swarm_docker_values::digest::Digest;
use swarm_docker_values::reference::Reference;
use tokio::io::{AsyncRead, AsyncWrite};

use self::lookup::LookupError;
use crate::Filters;
use crate::error::ApiError;

/// The engine's result, or its error.
pub type EngineResult<T> = Result<T, ApiError>;
/// Says why the image with this ID may not be loaded under these names, of which there may be none.
pub type NameCheck =
    Box<dyn Fn(&Digest, &[Reference]) -> Result<(), Box<dyn std::error::Error>> + Send>;

/// A request's body, read as it arrives.
pub type BodyReader = Pin<Box<dyn AsyncRead + Send>>;
/// Progress messages: JSON objects of Docker's progress stream, including errors.
pub type ProgressStream = BoxStream<'static, serde_json::Value>;
/// Lines of a container's output.
pub type LogStream = BoxStream<'static, EngineResult<LogLine>>;

/// Which containers to list.
#[derive(Debug, Clone, Default)]
pub struct ListContainers {
    /// Include containers that are not running.
    pub all: bool,
    /// At most this many, the newest.
    pub limit: Option<usize>,
    /// Include sizes.
    pub size: bool,
    /// Include annotations.
    pub annotations: bool,
    /// Docker's filters.
    pub filters: Filters,
}

/// Which images to list.
#[derive(Debug, Clone, Default)]
pub struct ListImages {
    /// Include intermediate images.
    pub all: bool,
    /// Include the digests' repositories.
    pub digests: bool,
    /// Include the size that each image shares with others.
    pub shared_size: bool,
    /// Include the number of each image's containers.
    pub containers: bool,
    /// Docker's filters.
    pub filters: Filters,
}

/// The condition that [`EngineBackend::wait_container`] waits for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum WaitUntil {
    /// The container is not running. Met at once if it isn't.
    #[default]
    NotRunning,
    /// The container exits the next time.
    NextExit,
    /// The container is removed.
    Removed,
}

/// Which lines of a container's output to read.
#[derive(Debug, Clone, Default)]
pub struct ReadLogs {
    /// Standard output.
    pub stdout: bool,
    /// Standard error.
    pub stderr: bool,
    /// Wait for new lines.
    pub follow: bool,
    /// Only the last lines; all if absent.
    pub tail: Option<usize>,
    /// Only from this time, in nanoseconds since 1970.
    pub since: Option<u64>,
    /// Only before this time, in nanoseconds since 1970.
    pub until: Option<u64>,
}

/// The standard streams of a container to attach to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct AttachContainer {
    /// Write to standard input.
    pub stdin: bool,
    /// Read standard output.
    pub stdout: bool,
    /// Read standard error.
    pub stderr: bool,
}

/// A container's output, in chunks as written.
pub type OutputStream = BoxStream<'static, (LogSource, Bytes)>;
/// A container's standard input.
pub type ContainerInput = Pin<Box<dyn AsyncWrite + Send>>;

/// The stream that a line of output was written to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogSource {
    /// Standard output.
    Stdout,
    /// Standard error.
    Stderr,
}

/// A line of output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogLine {
    /// The stream that it was written to.
    pub source: LogSource,
    /// When it was written, in nanoseconds since 1970.
    pub time_nanos: u64,
    /// The line as written, including its newline.
    pub data: Bytes,
    /// The attributes that `--details` shows.
    pub attributes: Vec<(String, String)>,
}

/// The parameters of `docker import` besides the file system.
#[derive(Debug, Clone, Default)]
pub struct ImportImage {
    /// Where to download the file system, in place of the request's body.
    pub url: Option<String>,
    /// Repository and tag of the new image; untagged if empty.
    pub reference: String,
    /// The commit message; if empty, one that names the source.
    pub message: String,
    /// Dockerfile instructions to apply.
    pub changes: Vec<String>,
    /// The platform to record, `os/arch`.
    pub platform: Option<String>,
}

/// Disk usage of images.
#[derive(Debug, Clone, Default)]
pub struct ImageUsage {
    /// Every image with its shared size and number of containers.
    pub images: Vec<ImageSummary>,
    /// The total size of all layers in bytes, counting each once.
    pub layers_size: i64,
}

/// A node's container engine.
#[swarm_base::boxed]
pub trait EngineBackend:
    changes::ContainerChanges + files::ContainerFiles + transfer::ImageTransfer + Send + Sync
{
    /// Information about the engine and its machine. The API adds the section about the swarm.
    async fn info(&self) -> EngineResult<SystemInfo>;
    /// Events from `since` (new ones only if absent) to `until` (endless if absent), in nanoseconds since 1970.
    fn events(&self, since: Option<u64>, until: Option<u64>) -> BoxStream<'static, EventMessage>;
    /// Information about an image from its registry; `auth` is the header `X-Registry-Auth` as sent.
    async fn distribution(
        &self,
        name: &str,
        auth: &str,
    ) -> Result<DistributionInspect, LookupError>;
    /// The paths that an image in its registry declares with `VOLUME`.
    async fn volumes_in_registry(&self, _name: &str, _auth: &str) -> EngineResult<Vec<String>> {
        Err(ApiError::unavailable("this engine does not ask registries"))
    }

    /// Creates a container. The image must be present, and match the platform (`os/arch/variant`) if one is given.
    async fn create_container(
        &self,
        name: Option<String>,
        platform: Option<String>,
        body: ContainerCreateBody,
    ) -> EngineResult<ContainerCreateResponse>;
    /// Starts a container.
    async fn start_container(&self, id: &str) -> EngineResult<()>;
    /// Stops a container. `timeout` is in seconds; a negative one waits for ever.
    async fn stop_container(
        &self,
        id: &str,
        signal: Option<String>,
        timeout: Option<i64>,
    ) -> EngineResult<()>;
    /// Stops and starts a container.
    async fn restart_container(
        &self,
        id: &str,
        signal: Option<String>,
        timeout: Option<i64>,
    ) -> EngineResult<()>;
    /// Sends a signal to a container.
    async fn kill_container(&self, id: &str, signal: Option<String>) -> EngineResult<()>;
    /// Finds the container, and returns a future that ends when the condition is met.
    async fn wait_container(
        &self,
        id: &str,
        until: WaitUntil,
    ) -> EngineResult<BoxFuture<'static, EngineResult<ContainerWaitResponse>>>;
    /// Removes a container.
    async fn remove_container(&self, id: &str, force: bool, volumes: bool) -> EngineResult<()>;
    /// Renames a container.
    async fn rename_container(&self, id: &str, name: &str) -> EngineResult<()>;
    /// The details of a container.
    async fn inspect_container(
        &self,
        id: &str,
        size: bool,
    ) -> EngineResult<ContainerInspectResponse>;

    /// The MAC address that the user chose for a container's first network.
    fn chosen_mac_address(&self, _id: &str) -> Option<String> {
        None
    }
    /// Summaries of containers as a JSON array, newest first. The engine reuses the text of unchanged ones.
    async fn list_containers(&self, options: ListContainers) -> EngineResult<Vec<u8>>;
    /// Attaches to a container's standard streams, now or when it starts. The returned future waits for the start, and
    /// yields none if the container never starts.
    async fn attach_container(
        &self,
        id: &str,
        wanted: AttachContainer,
    ) -> EngineResult<BoxFuture<'static, Option<(OutputStream, ContainerInput)>>>;
    /// Sets the size of a container's terminal.
    async fn resize_container(&self, id: &str, rows: u16, columns: u16) -> EngineResult<()>;
    /// Prepares another process in a running container, and returns its ID.
    async fn create_exec(&self, container: &str, config: ExecConfig) -> EngineResult<String>;
    /// Fails if the exec's container admits no process now.
    async fn check_exec(&self, id: &str) -> EngineResult<()>;
    /// Starts an exec, once. `size` is the rows and columns of its terminal. Yields none for a detached exec. When the
    /// output has ended, the exit code is known.
    async fn start_exec(
        &self,
        id: &str,
        size: Option<(u16, u16)>,
        detach: bool,
    ) -> EngineResult<Option<(OutputStream, ContainerInput)>>;
    /// Sets the size of an exec's terminal.
    async fn resize_exec(&self, id: &str, rows: u16, columns: u16) -> EngineResult<()>;
    /// The details of an exec.
    async fn inspect_exec(&self, id: &str) -> EngineResult<ExecInspectResponse>;
    /// The processes of a container, as `ps` shows them with these options.
    async fn container_top(&self, id: &str, options: &str) -> EngineResult<ContainerTopResponse>;
    /// What a container has changed in its file system.
    async fn container_changes(&self, id: &str) -> EngineResult<Vec<FilesystemChange>>;
    /// A sample of what a container uses.
    async fn container_stats(&self, id: &str) -> EngineResult<ContainerStatsResponse>;
    /// A container's output.
    async fn container_logs(&self, id: &str, options: ReadLogs) -> EngineResult<LogStream>;
    /// Removes stopped containers.
    async fn prune_containers(&self, filters: Filters) -> EngineResult<ContainerPruneResponse>;

    /// Summaries of images.
    async fn list_images(&self, options: ListImages) -> EngineResult<Vec<ImageSummary>>;
    /// Disk usage of images, with the number of containers that use them.
    async fn image_usage(&self) -> EngineResult<ImageUsage>;
    /// When the image that has this name got it, since 1970; 0 if that is not known.
    fn image_named_at_nanos(&self, name: &str) -> u64;
    /// The details of an image, which must match the platform if one is given.
    async fn inspect_image(
        &self,
        name: &str,
        platform: Option<String>,
    ) -> EngineResult<ImageInspect>;
    /// The history of an image.
    async fn image_history(&self, name: &str) -> EngineResult<Vec<ImageHistoryResponseItem>>;
    /// Adds a name to an image.
    async fn tag_image(&self, name: &str, reference: &str) -> EngineResult<()>;
    /// Removes an image, or one of its names.
    async fn remove_image(
        &self,
        name: &str,
        force: bool,
        prune: bool,
    ) -> EngineResult<Vec<ImageDeleteResponseItem>>;
    /// Removes unused images.
    async fn prune_images(&self, filters: Filters) -> EngineResult<ImagePruneResponse>;
    /// Loads the images of an archive: all of them, or those for a platform. If `check_names` refuses one, none is loaded.
    async fn load_images(
        &self,
        archive: BodyReader,
        platform: Option<String>,
        check_names: Option<NameCheck>,
    ) -> EngineResult<ProgressStream>;
    /// Creates an image from the archive of a file system.
    async fn import_image(
        &self,
        archive: BodyReader,
        options: ImportImage,
    ) -> EngineResult<ProgressStream>;
    /// Pulls an image from its registry; `auth` is the header `X-Registry-Auth` as sent.
    async fn pull_image(
        &self,
        reference: &str,
        platform: Option<String>,
        auth: &str,
    ) -> EngineResult<ProgressStream>;

    /// This node's networks.
    async fn list_networks(&self) -> EngineResult<Vec<NetworkInspect>>;
    /// Adds what only an inspection shows of an overlay network: its nodes, and with `verbose` its services.
    async fn describe_overlay(&self, network: &mut NetworkInspect, verbose: bool);
    /// Checks the parts of a request for a network that do not depend on the node.
    fn check_network(&self, request: &NetworkCreateRequest) -> EngineResult<()>;
    /// Creates a network of this node, and returns its ID.
    async fn create_network(&self, request: NetworkCreateRequest) -> EngineResult<String>;
    /// Removes a network of this node.
    async fn remove_network(&self, id: &str) -> EngineResult<()>;
    /// Removes this node's unused networks, and returns their names.
    async fn prune_networks(&self, filters: Filters) -> EngineResult<Vec<String>>;
    /// Connects a container to a network.
    async fn connect_network(
        &self,
        id: &str,
        container: String,
        settings: EndpointSettings,
    ) -> EngineResult<()>;
    /// Disconnects a container from a network.
    async fn disconnect_network(&self, id: &str, container: String) -> EngineResult<()>;
    /// Removes the link `/PARENT/ALIAS`.
    async fn remove_link(&self, name: &str) -> EngineResult<()>;

    /// Creates a volume, or returns the existing one of that name.
    async fn create_volume(&self, request: VolumeCreateRequest) -> EngineResult<Volume>;
    /// The details of a volume.
    async fn inspect_volume(&self, name: &str) -> EngineResult<Volume>;
    /// The volumes that match the filters.
    async fn list_volumes(&self, filters: Filters) -> EngineResult<Vec<Volume>>;
    /// The volumes with their sizes and numbers of users. Reads the metadata of every file in them.
    async fn volume_usage(&self) -> EngineResult<Vec<Volume>>;
    /// Removes a volume.
    async fn remove_volume(&self, name: &str, force: bool) -> EngineResult<()>;
    /// Removes unused volumes.
    async fn prune_volumes(&self, filters: Filters) -> EngineResult<VolumePruneResponse>;
}
