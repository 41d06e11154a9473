//! Implements [`EngineBackend`] with the embedded engine: only translates between the names of calls and options.
//!
//! `describe` answers `/info`, `progress` runs work with a progress stream, and `live_data` keeps Compose away from the
//! data of tasks.

mod changes;
mod describe;
mod error;
mod files;
mod live_data;
pub(crate) mod plugins;
mod progress;
mod transfer;

use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bollard_stubs::models::{
    ContainerCreateBody, ContainerCreateResponse, ContainerInspectResponse, ContainerPruneResponse,
    ContainerStatsResponse, ContainerTopResponse, ContainerWaitResponse, DistributionInspect,
    EndpointSettings, EventMessage, ExecConfig, ExecInspectResponse, FilesystemChange,
    ImageDeleteResponseItem, ImageHistoryResponseItem, ImageInspect, ImagePruneResponse,
    ImageSummary, NetworkCreateRequest, NetworkInspect, SystemInfo, Volume, VolumeCreateRequest,
    VolumePruneResponse,
};
pub(crate) use describe::engine_id;
use error::refused;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use swarm_api::Filters;
use swarm_api::engine_backend::lookup::LookupError;
use swarm_api::engine_backend::{
    AttachContainer, BodyReader, ContainerInput, EngineBackend, EngineResult, ImageUsage,
    ImportImage, ListContainers, ListImages, LogLine, LogSource, LogStream, NameCheck,
    OutputStream, ProgressStream, ReadLogs, WaitUntil,
};
use swarm_blocking::{aside, user_path};
use swarm_builder::apply_changes;
use swarm_engine::volume::CreateVolume;
use swarm_engine::{
    AttachOptions, Engine, ExecStreams, ListOptions, LogEntry, LogOptions, Output, StopOptions,
    WaitCondition,
};
use swarm_image as image;
use swarm_image::{Digest, ImportOptions, Platform, Reference, RemoveOptions};
use swarm_registry::{PullRequest, RegistryAuth, RegistryClient, parse_auth, web};

use crate::Flags;

/// The embedded engine as an [`EngineBackend`].
#[derive(Clone)]
pub(crate) struct EmbeddedEngine {
    engine: Engine,
    pub(crate) registry: RegistryClient,
    reloaded: Arc<Mutex<describe::Reloaded>>,
    id: String,
    cluster_volumes: plugins::ClusterVolumes,
}

impl EmbeddedEngine {
    /// Wraps an engine, with the daemon's flags.
    pub(crate) fn new(
        engine: Engine,
        flags: &Flags,
        cluster_volumes: plugins::ClusterVolumes,
    ) -> Self {
        let registry = RegistryClient::new(engine.images().clone(), crate::registry_config(flags));
        let id = engine.config().id.clone();
        let reloaded = Arc::new(Mutex::new(describe::Reloaded::of(flags)));
        Self { engine, registry, reloaded, id, cluster_volumes }
    }

    /// Takes over the flags that SIGHUP reloads.
    pub(crate) fn reload(&self, flags: &Flags) {
        self.registry.reload(crate::registry_config(flags));
        *self.reloaded.lock() = describe::Reloaded::of(flags);
    }
}

/// A header that can't be parsed counts as absent, as in moby: anonymous access may be enough.
fn credentials(header: &str) -> RegistryAuth {
    parse_auth(header).unwrap_or_else(|error| {
        tracing::warn!(%error, "credentials were ignored");
        RegistryAuth::Anonymous
    })
}

fn platform(text: Option<String>) -> EngineResult<Option<Platform>> {
    text.as_deref().map(Platform::parse).transpose().map_err(refused)
}

fn log_source(source: swarm_engine::LogSource) -> LogSource {
    match source {
        swarm_engine::LogSource::Stdout => LogSource::Stdout,
        swarm_engine::LogSource::Stderr => LogSource::Stderr,
    }
}

fn log_line(entry: LogEntry, attributes: Vec<(String, String)>) -> LogLine {
    LogLine {
        source: log_source(entry.source),
        time_nanos: entry.time_nanos,
        data: entry.line,
        attributes,
    }
}

/// What a process writes. The stream lasts until `end`, so that a client finds the exit code afterwards.
fn output_stream(output: Output, end: impl Future<Output = ()> + Send + 'static) -> OutputStream {
    let pieces = output.pieces().filter_map(|piece| async {
        // The daemon or the shim is ending, while the container keeps running.
        let failed = |error| tracing::warn!(%error, "a container's output was interrupted");
        piece.map_err(failed).ok().map(|(source, data)| (log_source(source), data))
    });
    pieces.chain(futures::stream::once(end).filter_map(|()| async { None })).boxed()
}

#[swarm_base::boxed]
impl EngineBackend for EmbeddedEngine {
    async fn info(&self) -> EngineResult<SystemInfo> {
        let reloaded = self.reloaded.lock().clone();
        let mut info = describe::info(&self.engine, &reloaded.registry)?;
        plugins::add_drivers(&self.engine, &mut info).await;
        let labels = Some(reloaded.labels);
        let debug = Some(reloaded.debug);
        Ok(SystemInfo { id: Some(self.id.clone()), labels, debug, ..info })
    }

    fn events(&self, since: Option<u64>, until: Option<u64>) -> BoxStream<'static, EventMessage> {
        self.engine.events().subscribe(since, until).boxed()
    }

    async fn distribution(
        &self,
        name: &str,
        auth: &str,
    ) -> Result<DistributionInspect, LookupError> {
        let reference = Reference::parse(name).map_err(error::lookup_failed)?;
        self.registry
            .distribution_inspect(&reference, &credentials(auth))
            .await
            .map_err(error::lookup_failed)
    }

    async fn volumes_in_registry(&self, name: &str, auth: &str) -> EngineResult<Vec<String>> {
        let reference = Reference::parse(name).map_err(refused)?;
        self.registry.volumes(&reference, &credentials(auth)).await.map_err(refused)
    }

    async fn create_container(
        &self,
        name: Option<String>,
        platform: Option<String>,
        body: ContainerCreateBody,
    ) -> EngineResult<ContainerCreateResponse> {
        let platform = self::platform(platform)?;
        live_data::check_new(&self.engine, &body).map_err(refused)?;
        self.engine.create_for(platform.as_ref(), name, body).await.map_err(refused)
    }

    async fn start_container(&self, id: &str) -> EngineResult<()> {
        live_data::check_stopped(&self.engine, id).map_err(refused)?;
        self.engine.start(id).await.map_err(refused)
    }

    async fn stop_container(
        &self,
        id: &str,
        signal: Option<String>,
        timeout: Option<i64>,
    ) -> EngineResult<()> {
        let options = StopOptions { signal, timeout_seconds: timeout };
        self.engine.stop(id, &options).await.map_err(refused)
    }

    async fn restart_container(
        &self,
        id: &str,
        signal: Option<String>,
        timeout: Option<i64>,
    ) -> EngineResult<()> {
        let options = StopOptions { signal, timeout_seconds: timeout };
        live_data::check_stopped(&self.engine, id).map_err(refused)?;
        self.engine.restart(id, &options).await.map_err(refused)
    }

    async fn kill_container(&self, id: &str, signal: Option<String>) -> EngineResult<()> {
        self.engine.kill(id, signal.as_deref()).await.map_err(refused)
    }

    /// The engine starts watching when its future is first polled, which must happen before the client gets the
    /// response's headers.
    async fn wait_container(
        &self,
        id: &str,
        until: WaitUntil,
    ) -> EngineResult<BoxFuture<'static, EngineResult<ContainerWaitResponse>>> {
        let condition = match until {
            WaitUntil::NotRunning => WaitCondition::NotRunning,
            WaitUntil::NextExit => WaitCondition::NextExit,
            WaitUntil::Removed => WaitCondition::Removed,
        };
        let id = self.engine.resolve(id).map_err(refused)?;
        let engine = self.engine.clone();
        let mut exit: Pin<Box<dyn Future<Output = _> + Send>> =
            Box::pin(async move { engine.attend(id.as_str(), condition).await.map_err(refused) });
        match futures::poll!(&mut exit) {
            Poll::Ready(exit) => Ok(std::future::ready(exit).boxed()),
            Poll::Pending => Ok(exit),
        }
    }

    async fn remove_container(&self, id: &str, force: bool, volumes: bool) -> EngineResult<()> {
        self.engine.remove(id, force, volumes).await.map_err(refused)
    }

    async fn rename_container(&self, id: &str, name: &str) -> EngineResult<()> {
        self.engine.rename(id, name).await.map_err(refused)
    }

    async fn inspect_container(
        &self,
        id: &str,
        size: bool,
    ) -> EngineResult<ContainerInspectResponse> {
        let mut found = self.engine.inspect(id).map_err(refused)?;
        if size {
            let (own, all) = aside(|| self.engine.listing().sizes(id)).map_err(refused)?;
            (found.size_rw, found.size_root_fs) = (Some(own), Some(all));
        }
        Ok(found)
    }

    fn chosen_mac_address(&self, id: &str) -> Option<String> {
        self.engine.networking().chosen_mac_address(id)
    }

    async fn list_containers(&self, options: ListContainers) -> EngineResult<Vec<u8>> {
        let ListContainers { all, limit, size, annotations, filters } = options;
        let filters = filters.into_map();
        let list = || {
            self.engine.listing().list_json(&ListOptions { all, limit, size, annotations, filters })
        };
        let json = if size { aside(list) } else { list() };
        json.map_err(refused)
    }

    async fn attach_container(
        &self,
        id: &str,
        wanted: AttachContainer,
    ) -> EngineResult<BoxFuture<'static, Option<(OutputStream, ContainerInput)>>> {
        let AttachContainer { stdin, stdout, stderr } = wanted;
        let attachment = self
            .engine
            .attach(id, AttachOptions { stdin, stdout, stderr })
            .await
            .map_err(refused)?;
        let end = attachment.end();
        Ok(async {
            let (output, input) = attachment.streams().await?;
            Some((output_stream(output, end), Box::pin(input) as ContainerInput))
        }
        .boxed())
    }

    async fn container_top(&self, id: &str, options: &str) -> EngineResult<ContainerTopResponse> {
        self.engine.top(id, options).await.map_err(refused)
    }

    async fn container_changes(&self, id: &str) -> EngineResult<Vec<FilesystemChange>> {
        aside(|| self.engine.changes(id)).map_err(refused)
    }

    async fn container_stats(&self, id: &str) -> EngineResult<ContainerStatsResponse> {
        self.engine.stats(id).map_err(refused)
    }

    async fn create_exec(&self, container: &str, config: ExecConfig) -> EngineResult<String> {
        self.engine.execs().create(container, config).map_err(refused)
    }

    async fn check_exec(&self, id: &str) -> EngineResult<()> {
        self.engine.execs().check(id).await.map_err(refused)
    }

    async fn start_exec(
        &self,
        id: &str,
        size: Option<(u16, u16)>,
        detach: bool,
    ) -> EngineResult<Option<(OutputStream, ContainerInput)>> {
        let streams = self.engine.execs().start(id, size, detach).await.map_err(refused)?;
        Ok(streams.map(|ExecStreams { output, input, end }| {
            (output_stream(output, end), Box::pin(input) as ContainerInput)
        }))
    }

    async fn resize_exec(&self, id: &str, rows: u16, columns: u16) -> EngineResult<()> {
        self.engine.execs().resize(id, rows, columns).await.map_err(refused)
    }

    async fn inspect_exec(&self, id: &str) -> EngineResult<ExecInspectResponse> {
        self.engine.execs().inspect(id).map_err(refused)
    }

    async fn resize_container(&self, id: &str, rows: u16, columns: u16) -> EngineResult<()> {
        self.engine.resize(id, rows, columns).await.map_err(refused)
    }

    async fn container_logs(&self, id: &str, options: ReadLogs) -> EngineResult<LogStream> {
        let options = LogOptions {
            stdout: options.stdout,
            stderr: options.stderr,
            follow: options.follow,
            tail: options.tail,
            since_nanos: options.since,
            until_nanos: options.until,
        };
        let entries = self.engine.logs(id, options).map_err(refused)?;
        let attributes = self.engine.log_attributes(id).map_err(refused)?;
        Ok(entries
            .map(move |entry| Ok(log_line(entry.map_err(refused)?, attributes.clone())))
            .boxed())
    }

    async fn prune_containers(&self, filters: Filters) -> EngineResult<ContainerPruneResponse> {
        let options = ListOptions { filters: filters.into_map(), ..Default::default() };
        let report = self.engine.prune(&options).await.map_err(refused)?;
        Ok(ContainerPruneResponse {
            containers_deleted: Some(report.deleted).filter(|deleted| !deleted.is_empty()),
            space_reclaimed: i64::try_from(report.space_reclaimed_bytes).ok(),
        })
    }

    async fn list_images(&self, options: ListImages) -> EngineResult<Vec<ImageSummary>> {
        let selection =
            image::ListOptions { all: options.all, filters: options.filters.into_map() };
        let mut images = self.engine.images().list(&selection).map_err(refused)?;
        if options.shared_size {
            self.engine.images().add_shared_sizes(&mut images);
        }
        if options.containers {
            let users = self.engine.all_image_users(|_| true);
            for image in &mut images {
                let count = users.get(&image.id).map_or(0, Vec::len);
                image.containers = i64::try_from(count).unwrap_or(i64::MAX);
            }
        }
        Ok(images)
    }

    async fn image_usage(&self) -> EngineResult<ImageUsage> {
        let users = self.engine.all_image_users(|_| true);
        let users = |image: &Digest| users.get(image.as_str()).cloned().unwrap_or_default();
        let usage = self.engine.images().disk_usage(&users).map_err(refused)?;
        let layers_size = i64::try_from(usage.layers_size_bytes).unwrap_or(i64::MAX);
        Ok(ImageUsage { images: usage.images, layers_size })
    }

    fn image_named_at_nanos(&self, name: &str) -> u64 {
        self.engine.images().named_at_nanos(name)
    }

    async fn inspect_image(
        &self,
        name: &str,
        platform: Option<String>,
    ) -> EngineResult<ImageInspect> {
        let platform = self::platform(platform)?;
        self.engine.images().inspect(name, platform.as_ref()).map_err(refused)
    }

    async fn image_history(&self, name: &str) -> EngineResult<Vec<ImageHistoryResponseItem>> {
        self.engine.images().history(name).map_err(refused)
    }

    async fn tag_image(&self, name: &str, reference: &str) -> EngineResult<()> {
        let reference = Reference::parse(reference).map_err(refused)?.or_latest();
        self.engine.images().tag(name, &reference).map_err(refused)?;
        self.engine.images().await_report().await;
        Ok(())
    }

    async fn remove_image(
        &self,
        name: &str,
        force: bool,
        prune: bool,
    ) -> EngineResult<Vec<ImageDeleteResponseItem>> {
        let options = RemoveOptions { force, no_prune: !prune };
        let images = self.engine.images();
        let removed =
            aside(|| images.remove(name, options, &|image| self.engine.image_users(image)));
        images.await_report().await;
        removed.map_err(refused)
    }

    async fn prune_images(&self, filters: Filters) -> EngineResult<ImagePruneResponse> {
        aside(|| {
            self.engine.images().prune(&filters, &|image| self.engine.image_users_and_tasks(image))
        })
        .map_err(refused)
    }

    async fn load_images(
        &self,
        archive: BodyReader,
        platform: Option<String>,
        check_names: Option<NameCheck>,
    ) -> EngineResult<ProgressStream> {
        let images = self.engine.images().clone();
        let platform = self::platform(platform)?;
        progress::run(|progress| async move {
            images
                .load_for(image::LoadOptions { platform, check_names }, archive, progress)
                .await?;
            images.await_report().await;
            Ok(None)
        })
        .await
    }

    async fn import_image(
        &self,
        archive: BodyReader,
        options: ImportImage,
    ) -> EngineResult<ProgressStream> {
        let name = match options.reference.as_str() {
            "" => None,
            reference => Some(Reference::parse(reference).map_err(refused)?.or_latest()),
        };
        let url = options.url;
        let source = url.as_deref().map_or("-".to_owned(), web::without_password);
        let message = Some(options.message).filter(|message| !message.is_empty());
        let message = message.or(Some(format!("Imported from {source}")));
        let platform = platform(options.platform)?;
        let changes = options.changes;
        let images = self.engine.images().clone();
        progress::run(|progress| async move {
            let mut archive = archive;
            if let Some(url) = url {
                archive = web::get(&url).await?.body;
                progress.send(image::Message::status(format!("Downloading from {source}"))).await;
            }
            let config = apply_changes(Default::default(), &changes)?;
            let options = ImportOptions { name, config, message, platform };
            let image = images.import(archive, options).await?;
            images.await_report().await;
            Ok(Some(image::Message::status(image.id.as_str())))
        })
        .await
    }

    async fn pull_image(
        &self,
        reference: &str,
        platform: Option<String>,
        auth: &str,
    ) -> EngineResult<ProgressStream> {
        let request = PullRequest {
            reference: Reference::parse(reference).map_err(refused)?,
            platform: self::platform(platform)?,
            auth: credentials(auth),
        };
        let registry = self.registry.clone();
        let images = self.engine.images().clone();
        let has_version = request.reference.tag().is_some() || request.reference.digest().is_some();
        progress::run(|progress| async move {
            let pulled = if has_version {
                registry.pull(request, &progress).await.map(drop)
            } else {
                registry.pull_tags(request, &progress).await
            };
            pulled.map_err(error::pull_failed)?;
            images.await_report().await;
            Ok(None)
        })
        .await
    }

    async fn list_networks(&self) -> EngineResult<Vec<NetworkInspect>> {
        Ok(self.engine.networks().list())
    }

    async fn describe_overlay(&self, network: &mut NetworkInspect, verbose: bool) {
        self.engine.networks().describe_overlay(network, verbose).await;
    }

    fn check_network(&self, request: &NetworkCreateRequest) -> EngineResult<()> {
        swarm_engine::network::check_request(request).map_err(refused)
    }

    async fn create_network(&self, request: NetworkCreateRequest) -> EngineResult<String> {
        self.engine.networks().create(request).await.map_err(refused)
    }

    async fn remove_network(&self, id: &str) -> EngineResult<()> {
        self.engine.networks().remove(id).await.map_err(refused)
    }

    async fn prune_networks(&self, filters: Filters) -> EngineResult<Vec<String>> {
        self.engine.networks().prune(&filters).await.map_err(refused)
    }

    async fn connect_network(
        &self,
        id: &str,
        container: String,
        settings: EndpointSettings,
    ) -> EngineResult<()> {
        self.engine.networking().connect(id, &container, settings).await.map_err(refused)
    }

    async fn disconnect_network(&self, id: &str, container: String) -> EngineResult<()> {
        self.engine.networking().disconnect(id, &container).await.map_err(refused)
    }

    async fn remove_link(&self, name: &str) -> EngineResult<()> {
        self.engine.networking().remove_link(name).map_err(refused)
    }

    async fn create_volume(&self, request: VolumeCreateRequest) -> EngineResult<Volume> {
        let request = CreateVolume {
            name: request.name.unwrap_or_default(),
            driver: request.driver.unwrap_or_default(),
            options: request.driver_opts.unwrap_or_default(),
            labels: request.labels.unwrap_or_default(),
            made_for: None,
        };
        self.engine.volumes().create(request).await.map_err(refused)
    }

    async fn inspect_volume(&self, name: &str) -> EngineResult<Volume> {
        self.engine.volumes().inspect(name).await.map(|(volume, _)| volume).map_err(refused)
    }

    async fn list_volumes(&self, filters: Filters) -> EngineResult<Vec<Volume>> {
        self.engine.volumes().list(&filters).await.map_err(refused)
    }

    async fn volume_usage(&self) -> EngineResult<Vec<Volume>> {
        let engine = self.engine.clone();
        let measure = move || engine.volumes().disk_usage();
        // Large volumes take any time. If one is stuck, a monitor that keeps asking still takes only one thread.
        let directory = self.engine.config().data_root.join("volumes/*");
        user_path::call(&directory, Duration::MAX, measure).await.map_err(refused)
    }

    async fn remove_volume(&self, name: &str, force: bool) -> EngineResult<()> {
        self.engine.volumes().remove(name, force).await.map_err(refused)
    }

    async fn prune_volumes(&self, filters: Filters) -> EngineResult<VolumePruneResponse> {
        aside(|| self.engine.volumes().prune(&filters)).map_err(refused)
    }
}
