//! `docker push`: sends the images of one tag or of all tags of a repository, and reports Docker's progress lines.
//!
//! The manifest is sent last, so a push that fails changes no tag in the registry.

use std::collections::HashMap;
use std::sync::Arc;

use futures::future::try_join_all;
use serde::Serialize;
use serde_json::json;
use serde_json::ser::PrettyFormatter;
use swarm_base::error::{Error, Result};
use swarm_blocking::blocking;
use swarm_image::{Digest, Image, Message, OutgoingLayer, Platform, Progress, Reference};

use super::failure::Failure;
use super::http::Problem;
use super::manifest::DOCKER_MANIFEST;
use super::publisher::Publisher;
use super::remote::Remote;
use super::session::{connect, first_working};
use crate::auth::RegistryAuth;
use crate::client::RegistryClient;

pub(super) const CONFIG: &str = "application/vnd.docker.container.image.v1+json";
const LAYER: &str = "application/vnd.docker.image.rootfs.diff.tar.gzip";

/// What to push.
#[derive(Debug, Clone)]
pub struct PushRequest {
    /// The image; without a tag, all tags of the repository.
    pub reference: Reference,
    /// The platform that the images must be for.
    pub platform: Option<Platform>,
    /// The credentials.
    pub auth: RegistryAuth,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Manifest {
    schema_version: u32,
    media_type: &'static str,
    config: Descriptor,
    layers: Vec<Descriptor>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Descriptor {
    media_type: &'static str,
    size: u64,
    digest: Digest,
}

impl RegistryClient {
    /// Pushes images. Stops when the reader of `progress` is dropped.
    #[swarm_base::boxed]
    pub async fn push(&self, request: PushRequest, progress: &Progress) -> Result<()> {
        tokio::select! {
            outcome = self.push_tags(request, progress) => outcome,
            () = progress.closed() => Err(Error::system("context canceled")),
        }
    }

    async fn push_tags(&self, request: PushRequest, progress: &Progress) -> Result<()> {
        let PushRequest { reference, platform, auth } = request;
        if reference.digest().is_some() {
            return Err(Error::invalid("cannot push a digest reference"));
        }

        let repository = reference.name_only();
        progress
            .send(Message::status(format!("The push refers to repository [{repository}]")))
            .await;
        let tags = self.tags_to_push(&reference, platform.as_ref())?;
        let remote = self.open_for_push(&repository, &auth).await?;
        let publisher = Publisher::new(
            remote,
            &repository,
            self.images.scratch(),
            progress,
            self.config().transfers.uploads_max,
        );

        let mut last = None;
        for (tag, id) in tags {
            last = Some(self.push_image(&publisher, &tag, &id, progress).await?);
        }
        if let Some(image) = last {
            self.images.publish_as(
                "push",
                &reference.familiar(),
                &image,
                &reference.familiar_name(),
            );
        }
        Ok(())
    }

    fn tags_to_push(
        &self,
        reference: &Reference,
        platform: Option<&Platform>,
    ) -> Result<Vec<(Reference, Digest)>> {
        let mut tags = self.images.tags_of(reference);
        if tags.is_empty() {
            let name = reference.familiar_name();
            return Err(Error::not_found(format!(
                "An image does not exist locally with the tag: {name}"
            )));
        }
        tags.retain(|(tag, _)| reference.tag().is_none() || tag == reference);
        if tags.is_empty() {
            return Err(Error::not_found(format!("tag does not exist: {}", reference.familiar())));
        }
        for (tag, _) in &tags {
            self.images.find(&tag.to_string(), platform)?;
        }
        Ok(tags)
    }

    /// Finds the endpoint that answers, and logs in for writing. Mirrors are not asked.
    pub(super) async fn open_for_push(
        &self,
        repository: &Reference,
        auth: &RegistryAuth,
    ) -> Result<Remote> {
        let endpoints = self.config().own_endpoints(repository.domain()).await?;
        let opened = first_working(endpoints, |endpoint| async move {
            let scopes = vec![format!("repository:{}:pull,push", repository.path())];
            let remote = connect(&endpoint, repository.path(), auth)?.with_scopes(scopes);
            match remote.log_in().await {
                Ok(()) => Ok(remote),
                // Each upload asks the token service again, and is repeated while that service fails.
                Err(Problem::Status(status)) if status.is_server_error() => Ok(remote),
                Err(problem) => Err(Failure::at(problem, &remote)),
            }
        });
        opened.await
    }

    async fn push_image(
        &self,
        publisher: &Publisher<'_>,
        name: &Reference,
        id: &Digest,
        progress: &Progress,
    ) -> Result<Arc<Image>> {
        let held = self.images.hold_image(id)?;
        let images = self.images.clone();
        let (outgoing, held) = blocking(move || Ok((images.outgoing(&held)?, held))).await?;

        let layers = push_layers(publisher, &outgoing.layers, progress).await?;
        let config = publisher.config(outgoing.config).await?;
        if config.0 != *id {
            let note = format!(
                "Some layers were packed again, so the pushed image has the ID {}",
                config.0
            );
            progress.send(Message::status(note)).await;
        }

        let tag = name.tag().unwrap_or_default();
        let manifest = manifest(CONFIG, config, layers)?;
        publisher.manifest(tag, &manifest).await?;
        let digest = Digest::of(&manifest);
        let size = manifest.len();
        self.images.note_manifests(&held.image.id, &digest, &[manifest]);
        if let Err(error) = self.images.name_all(&held.image, &[name.with_digest(digest.clone())]) {
            tracing::warn!(image = %name, %digest, %error, "the image was pushed, but its digest was not recorded");
        }

        progress.send(Message::status(format!("{tag}: digest: {digest} size: {size}"))).await;
        let aux = Some(json!({ "Tag": tag, "Digest": digest, "Size": size }));
        progress.send(Message { aux, ..Message::default() }.with_progress(None, None)).await;
        Ok(held.image)
    }
}

/// Pushes layers, topmost first and each only once; returns their blobs in the order of the layers.
async fn push_layers(
    publisher: &Publisher<'_>,
    layers: &[OutgoingLayer],
    progress: &Progress,
) -> Result<Vec<(Digest, u64)>> {
    let mut places = HashMap::new();
    let mut pushes = Vec::new();
    for layer in layers.iter().rev() {
        progress.step(layer.diff_id.short(), "Preparing").await;
        places.entry(&layer.diff_id).or_insert_with(|| {
            pushes.push(publisher.layer(layer));
            pushes.len() - 1
        });
    }
    let blobs = try_join_all(pushes).await?;
    Ok(layers.iter().map(|layer| blobs[places[&layer.diff_id]].clone()).collect())
}

/// The manifest, written as dockerd writes it, so that an image keeps its digest when it is pulled and pushed again.
pub(super) fn manifest(
    config_type: &'static str,
    config: (Digest, u64),
    layers: Vec<(Digest, u64)>,
) -> Result<Vec<u8>> {
    let descriptor = |media_type, (digest, size)| Descriptor { media_type, size, digest };
    let manifest = Manifest {
        schema_version: 2,
        media_type: DOCKER_MANIFEST,
        config: descriptor(config_type, config),
        layers: layers.into_iter().map(|layer| descriptor(LAYER, layer)).collect(),
    };
    let mut output =
        serde_json::Serializer::with_formatter(Vec::new(), PrettyFormatter::with_indent(b"   "));
    let written = manifest.serialize(&mut output);
    written.map_err(|error| Error::system("encode manifest").with_source(error))?;
    Ok(output.into_inner())
}
