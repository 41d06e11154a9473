//! The [`Builder`] itself: starts builds, and shows and prunes the cache.

use std::sync::{Arc, OnceLock};

use swarm_base::error::{Error, Result};
use swarm_blocking::blocking;
use swarm_engine::Engine;
use swarm_files::space::Space;
use swarm_image::Digest;
use swarm_registry::RegistryClient;
use tokio::io::AsyncRead;
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::cache::Cache;
use crate::inputs::{Inputs, RecentInputs};
use crate::job::Job;
use crate::{
    Built, Client, Context, DirectoryView, Failure, InlineCache, Progress, Prune, Request,
    Settings, Upload, Usage,
};

/// The builder of one engine; clones share it. It reads nothing until it is used.
#[derive(Clone)]
pub struct Builder(Arc<Inner>);

struct Inner {
    engine: Engine,
    registry: RegistryClient,
    settings: Settings,
    cache: OnceCell<Cache>,
    recent_inputs: RecentInputs,
    shutdown: CancellationToken,
    builds: TaskTracker,
}

impl Builder {
    /// A builder whose cache is in the engine's data root.
    pub fn new(engine: Engine, registry: RegistryClient, settings: Settings) -> Self {
        let (cache, recent_inputs, shutdown, builds) = Default::default();
        Self(Arc::new(Inner { engine, registry, settings, cache, recent_inputs, shutdown, builds }))
    }

    /// Stores a context: an archive, which may be compressed, or a Dockerfile alone.
    pub async fn receive(
        &self,
        body: impl AsyncRead + Send + Unpin + 'static,
    ) -> Result<Arc<Upload>> {
        Upload::receive(&self.0.engine, body).await.map(Arc::new)
    }

    /// Builds a Dockerfile. Dropping the future ends the build.
    pub async fn build(
        &self,
        mut request: Request,
        client: Arc<dyn Client>,
        progress: &Progress,
    ) -> std::result::Result<Arc<Built>, Failure> {
        let inline = request.arguments.get("BUILDKIT_INLINE_CACHE");
        if inline.and_then(|text| swarm_base::boolean(text)) == Some(true) {
            request.cache.inline = InlineCache::Requested;
        }
        let cancel = self.0.shutdown.child_token();
        let _cancel_on_drop = cancel.clone().drop_guard();
        let job = self.job(request, client, progress, cancel).await?;
        // The steps remove their containers and mounts, so they must run to their end.
        let built = self.0.builds.spawn(Arc::new(job).run()).await;
        built.map_err(|error| Error::system("the build was interrupted").with_source(error))?
    }

    /// What an image was built from, if this builder has built it lately.
    pub fn inputs(&self, image: &Digest) -> Option<Inputs> {
        self.0.recent_inputs.get(image)
    }

    /// Gets the files of a remote context: a Git repository or an archive.
    pub async fn fetch(
        &self,
        url: &str,
        client: Arc<dyn Client>,
        progress: &Progress,
    ) -> Result<DirectoryView> {
        let cancel = self.0.shutdown.child_token();
        let _cancel_on_drop = cancel.clone().drop_guard();
        let request = Request::new(Context::Remote(url.to_owned()));
        let job = self.job(request, client, progress, cancel).await?;
        let files = job.unless_cancelled(job.remote(url)).await?;
        blocking(move || files.view(&job.cache)).await
    }

    /// The entries of the cache, most recently used first.
    pub async fn usage(&self) -> Result<Vec<Usage>> {
        if !self.0.engine.config().builder_directory().exists() {
            return Ok(Vec::new());
        }
        let cache = self.cache().await?;
        blocking(move || Ok(cache.usage())).await
    }

    /// Removes entries of the cache that no build uses; returns them.
    pub async fn prune(&self, rule: Prune) -> Result<Vec<Usage>> {
        let cache = self.cache().await?;
        blocking(move || cache.prune(&rule)).await
    }

    /// Removes the least recently used quarter of the cache, but leaves `kept_bytes` and what the settings reserve.
    /// Returns whether it has removed anything.
    pub async fn shrink(&self, kept_bytes: u64) -> Result<bool> {
        let mut entries = self.usage().await?;
        entries.retain(|entry| !entry.is_shared);
        if entries.is_empty() {
            return Ok(false);
        }
        let bytes: u64 = entries.iter().map(|entry| entry.size_bytes).sum();
        let reserved_bytes = (bytes / 4 * 3).max(kept_bytes).max(self.0.settings.reserved_bytes());
        Ok(!self.prune(Prune { reserved_bytes, ..Prune::default() }).await?.is_empty())
    }

    /// The rules that are applied after each build.
    pub fn gc_rules(&self) -> Vec<Prune> {
        let disk = Space::at(&self.0.engine.config().data_root);
        self.0.settings.gc_rules(disk.map_or(0, |disk| disk.total_bytes))
    }

    /// Ends all builds, and waits until they have removed their containers, mounts and directories.
    pub async fn shutdown(&self) {
        self.0.shutdown.cancel();
        self.0.builds.close();
        self.0.builds.wait().await;
        self.0.engine.scratch().finish_removals().await;
    }

    async fn job(
        &self,
        request: Request,
        client: Arc<dyn Client>,
        progress: &Progress,
        cancel: CancellationToken,
    ) -> Result<Job> {
        Ok(Job {
            engine: self.0.engine.clone(),
            registry: self.0.registry.clone(),
            cache: self.cache().await?,
            recent_inputs: self.0.recent_inputs.clone(),
            imports: OnceLock::new(),
            granted: self.0.settings.entitlements.clone(),
            progress: progress.until(cancel.clone()),
            started: swarm_docker_values::timestamp::now_nanos(),
            request,
            client,
            cancel,
        })
    }

    async fn cache(&self) -> Result<Cache> {
        // In a task of its own, so that a client that goes away can't make two threads load the cache at once.
        let builder = self.clone();
        let loaded = tokio::spawn(async move {
            let engine = builder.0.engine.clone();
            let rules = || builder.gc_rules();
            let load = || {
                let rules = rules();
                blocking(move || Cache::open(engine, rules))
            };
            builder.0.cache.get_or_try_init(load).await.cloned()
        });
        loaded
            .await
            .map_err(|error| Error::system("reading the cache failed").with_source(error))?
    }
}
