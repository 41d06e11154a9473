//! Plugins in registries: a manifest whose config has the media type of plugins, and layers.

use std::path::PathBuf;
use std::sync::Arc;

use swarm_base::error::{Error, Result};
use swarm_image::{Digest, Message, Platform, Progress, Reference};
use tokio::sync::Semaphore;

use super::download::Download;
use super::manifest::Descriptor;
use super::publisher::Publisher;
use super::pull::select;
use super::session::{Session, open};
use crate::auth::RegistryAuth;
use crate::client::RegistryClient;

const CONFIG_TYPE: &str = "application/vnd.docker.plugin.v1+json";

/// A plugin whose layers are still in the registry.
pub struct RemotePlugin {
    session: Session,
    layers: Vec<Descriptor>,
    /// The digest of its manifest.
    pub digest: Digest,
    pub config: Vec<u8>,
}

impl RegistryClient {
    /// Fetches a plugin's manifest and config.
    pub async fn open_plugin(
        &self,
        reference: &Reference,
        auth: &RegistryAuth,
    ) -> Result<RemotePlugin> {
        let (session, fetched) = open(&self.config(), reference, auth).await?;
        let digest = fetched.digest.clone();
        let manifest = select(&session, fetched, &Platform::host()).await?.manifest;
        if manifest.config.media_type.as_deref() != Some(CONFIG_TYPE) {
            let message = format!("did not find plugin config for specified reference {reference}");
            return Err(Error::invalid(message));
        }
        let config = session.config(&manifest.config).await?;
        Ok(RemotePlugin { session, layers: manifest.layers, digest, config })
    }

    /// Pushes a plugin's config and layers, each a file with its digest.
    pub async fn push_plugin(
        &self,
        name: &Reference,
        blobs: Vec<(PathBuf, Digest)>,
        auth: &RegistryAuth,
        progress: &Progress,
    ) -> Result<()> {
        let repository = name.name_only();
        let opening = format!("The push refers to repository [{}]", name.familiar_name());
        progress.send(Message::status(opening)).await;
        let remote = self.open_for_push(&repository, auth).await?;
        let publisher = Publisher::new(
            remote,
            &repository,
            self.images.scratch(),
            progress,
            self.config().transfers.uploads_max,
        );
        let mut pushed = Vec::new();
        for (path, digest) in blobs {
            progress.step(digest.short(), "Preparing").await;
            pushed.push(publisher.file(path, &digest).await?);
            progress.step(digest.short(), "Upload complete").await;
        }
        let manifest = super::push::manifest(CONFIG_TYPE, pushed.remove(0), pushed)?;
        publisher.manifest(name.tag().unwrap_or_default(), &manifest).await
    }
}

impl RemotePlugin {
    /// The digests of its layers, the lowest first.
    pub fn layers(&self) -> Vec<Digest> {
        self.layers.iter().map(|layer| layer.digest.clone()).collect()
    }

    /// Downloads and verifies the layer at this position. Stops when the reader of `progress` is dropped.
    pub async fn download(
        &self,
        position: usize,
        target: PathBuf,
        progress: &Progress,
    ) -> Result<()> {
        let session = self.session.clone();
        let layer = self.layers[position].clone();
        let id = layer.digest.short();
        progress.send(Message::of(id, "Pulling fs layer").with_progress(None, None)).await;
        let permits = Arc::new(Semaphore::new(1));
        let attempts_max = crate::tuning::Transfers::default().download_attempts_max;
        let download =
            Download::start(session, layer, target, permits, attempts_max, progress.clone());
        tokio::select! {
            file = download.finish() => file.map(drop),
            () = progress.closed() => Err(Error::system("context canceled")),
        }
    }
}
