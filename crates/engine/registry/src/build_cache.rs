//! Build caches in registries. A cache is an image whose config says which step has made which layer.
//!
//! Only the builder reads that part of the config. This module moves the config and single layers.

use std::collections::{HashMap, HashSet};

use futures::future::try_join_all;
use serde_json::{Map, Value, json};
use swarm_base::error::{Error, Result};
use swarm_blocking::blocking;
use swarm_image::{Assembly, Digest, Image, Platform, Progress, Reference};

use super::extraction::install_layers;
use super::manifest::Descriptor;
use super::publisher::Publisher;
use super::pull::select;
use super::push::{CONFIG, manifest};
use super::session::{Session, open};
use crate::auth::RegistryAuth;
use crate::client::RegistryClient;
use crate::pull::PullRequest;

/// An image whose layers are still in the registry.
pub struct RemoteCache {
    session: Session,
    /// By diff ID.
    blobs: HashMap<Digest, Descriptor>,
}

impl RegistryClient {
    /// Fetches the manifest and the config of an image, but none of its layers.
    pub async fn open_cache(&self, request: PullRequest) -> Result<(RemoteCache, Vec<u8>)> {
        let PullRequest { reference, platform, auth } = request;
        let (session, fetched) = open(&self.config(), &reference.or_latest(), &auth).await?;
        let platform = platform.unwrap_or_else(Platform::host);
        let manifest = select(&session, fetched, &platform).await?.manifest;
        let config = session.config(&manifest.config).await?;
        // BuildKit's own caches are no images. The builder finds no steps in their configs.
        let diff_ids = Image::parse(&config).map(|image| image.file.rootfs.diff_ids);
        let blobs = diff_ids.unwrap_or_default().into_iter().zip(manifest.layers).collect();
        Ok((RemoteCache { session, blobs }, config))
    }

    /// Adds the last one of these layers to the store, which should have the others.
    pub async fn pull_cached_layer(
        &self,
        cache: &RemoteCache,
        diff_ids: &[Digest],
        progress: &Progress,
    ) -> Result<Assembly> {
        let missing = || Error::not_found("the cache lacks the layer");
        let top = diff_ids.last().and_then(|top| cache.blobs.get(top)).ok_or_else(missing)?;
        // A cache need not have the layers of the base. The store has them, so their blobs are never asked for.
        let blobs = diff_ids.iter().map(|diff_id| cache.blobs.get(diff_id).unwrap_or(top).clone());
        let blobs: Vec<Descriptor> = blobs.collect();
        let transfers = self.config().transfers;
        let _lease =
            install_layers(&self.images, &cache.session, &blobs, diff_ids, transfers, progress)
                .await?;
        Assembly::of_stored(&self.images, diff_ids).ok_or_else(missing)
    }

    /// Pushes an image with `config` and with the layers that the assemblies have added to their bases.
    ///
    /// An ordinary image suits every registry, while some refuse the media types of BuildKit's caches.
    pub async fn push_cache(
        &self,
        name: &Reference,
        auth: &RegistryAuth,
        mut config: Map<String, Value>,
        assemblies: Vec<Assembly>,
    ) -> Result<Digest> {
        let (mut layers, _assemblies) = blocking(move || {
            let mut layers = Vec::new();
            for assembly in &assemblies {
                layers.extend(assembly.outgoing_layers()?);
            }
            Ok((layers, assemblies))
        })
        .await?;
        let mut seen = HashSet::new();
        layers.retain(|layer| seen.insert(layer.diff_id.clone()));
        let diff_ids: Vec<&Digest> = layers.iter().map(|layer| &layer.diff_id).collect();
        let platform = Platform::host();
        config.insert("os".into(), json!(platform.os));
        config.insert("architecture".into(), json!(platform.architecture));
        config.insert("rootfs".into(), json!({ "type": "layers", "diff_ids": diff_ids }));

        let repository = name.name_only();
        let remote = self.open_for_push(&repository, auth).await?;
        let progress = Progress::discard();
        let uploads_max = self.config().transfers.uploads_max;
        let publisher =
            Publisher::new(remote, &repository, self.images.scratch(), &progress, uploads_max);
        let blobs = try_join_all(layers.iter().map(|layer| publisher.layer(layer))).await?;
        let config = publisher.config(Value::Object(config).to_string().into_bytes()).await?;
        let manifest = manifest(CONFIG, config, blobs)?;
        publisher.manifest(name.tag().unwrap_or_default(), &manifest).await?;
        Ok(Digest::of(&manifest))
    }
}
