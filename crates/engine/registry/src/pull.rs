//! `docker pull`: turns a reference into an image in the store, and reports progress with Docker's lines.

use std::sync::Arc;

use futures::FutureExt as _;
use swarm_base::error::{Error, Result};
use swarm_blocking::blocking;
use swarm_image::{Digest, Image, Message, Origin, Platform, Progress, Reference, check_runnable};

use super::extraction::install_layers;
use super::failure::Failure;
use super::manifest::{Descriptor, ImageManifest, Manifest, candidates, no_match};
use super::session::{Fetched, Session, open_with, with_session};
use crate::auth::RegistryAuth;
use crate::client::RegistryClient;

/// How many manifests are read to find one image. An index that names no platforms has one for each, a few dozen.
const MANIFESTS_MAX: usize = 100;

/// What to pull.
#[derive(Debug, Clone)]
pub struct PullRequest {
    /// The image; its tag defaults to `latest`.
    pub reference: Reference,
    /// The platform; defaults to this machine's.
    pub platform: Option<Platform>,
    /// The credentials.
    pub auth: RegistryAuth,
}

impl RegistryClient {
    /// Pulls an image. Stops when the reader of `progress` is dropped; a stopped or failed pull leaves nothing behind.
    #[swarm_base::boxed]
    pub async fn pull(&self, request: PullRequest, progress: &Progress) -> Result<Arc<Image>> {
        tokio::select! {
            outcome = self.pull_all(request, progress) => outcome,
            () = progress.closed() => Err(Error::system("context canceled")),
        }
    }

    /// Pulls all tagged images of a repository.
    #[swarm_base::boxed]
    pub async fn pull_tags(&self, request: PullRequest, progress: &Progress) -> Result<()> {
        let PullRequest { reference, platform, auth } = request;
        let name = reference.name_only();
        let (_, tags) =
            open_with(&self.config(), &name, &auth, |session| session.tags().boxed()).await?;
        let mut is_new = false;
        for tag in tags {
            let reference = Reference::parse(&format!("{name}:{tag}"))?;
            let platform = platform.clone();
            let auth = auth.clone();
            let request = PullRequest { reference, platform, auth };
            is_new |= tokio::select! {
                outcome = self.pull_one(&request, progress) => outcome?.1,
                () = progress.closed() => return Err(Error::system("context canceled")),
            };
        }
        progress.send(status_line(is_new, &name)).await;
        Ok(())
    }

    async fn pull_all(&self, request: PullRequest, progress: &Progress) -> Result<Arc<Image>> {
        let request = PullRequest { reference: request.reference.or_latest(), ..request };
        let (image, is_new) = self.pull_one(&request, progress).await?;
        progress.send(status_line(is_new, &request.reference)).await;
        // If a name has only one image, that image is pulled, whatever platform was requested.
        if let Some(platform) = &request.platform
            && let Err(mismatch) = self.images.find(&request.reference.to_string(), Some(platform))
        {
            progress.send(Message::status(format!("WARNING: {mismatch}"))).await;
        }
        Ok(image)
    }

    /// Pulls one image; returns whether anything is new.
    async fn pull_one(
        &self,
        request: &PullRequest,
        progress: &Progress,
    ) -> Result<(Arc<Image>, bool)> {
        let reference = &request.reference;
        if reference.familiar_name() == "scratch" {
            return Err(Error::invalid("'scratch' is a reserved name"));
        }
        let pull = |session| self.pull_from(session, request, progress);
        let (digest, image, is_new) =
            with_session(&self.config(), reference, &request.auth, pull).await?;
        if request.auth == RegistryAuth::Anonymous {
            self.images.note_grant(&image.id, "");
        }
        progress.send(Message::status(format!("Digest: {digest}"))).await;
        self.images.publish_as("pull", &reference.familiar(), &image, &reference.familiar_name());
        Ok((image, is_new))
    }

    /// Pulls from one endpoint; returns the digest of the manifest, the image, and whether anything is new.
    async fn pull_from(
        &self,
        session: Session,
        request: &PullRequest,
        progress: &Progress,
    ) -> std::result::Result<(Digest, Arc<Image>, bool), Failure> {
        let reference = &request.reference;
        let platform = request.platform.clone().unwrap_or_else(Platform::host);
        let version =
            reference.digest().map_or(reference.tag().unwrap_or_default(), Digest::as_str);
        let opening = Message::of(version, format!("Pulling from {}", reference.path()));
        if let Some(digest) = session.digest().await?
            && let Some(image) = self.images.pulled_from(&digest, &platform)
        {
            progress.send(opening).await;
            let named = self.images.name_all(&image, &names(reference, &digest));
            return Ok((digest, image, named.map_err(Failure::answer)?));
        }
        let fetched = session.manifest(None).await?;
        progress.send(opening).await;
        let digest = fetched.digest.clone();
        let installed = self.install_selected(&session, fetched, platform, progress).await;
        let (image, is_new) = installed.map_err(Failure::answer)?;
        Ok((digest, image, is_new))
    }

    /// Adds the image that a manifest has for a platform, and records that choice.
    async fn install_selected(
        &self,
        session: &Session,
        fetched: Fetched,
        platform: Platform,
        progress: &Progress,
    ) -> Result<(Arc<Image>, bool)> {
        let digest = fetched.digest.clone();
        let is_index = matches!(fetched.manifest, Manifest::Index(_));
        let Selected { manifest, is_named, path } = select(session, fetched, &platform).await?;
        let names = names(session.reference(), &digest);
        let (image, is_new) = self.install(session, &manifest, &names, progress).await?;
        if is_named {
            self.images.note_platform(&image, &platform)?;
        }
        self.images.note_manifests(&image.id, &digest, &path);
        let origin = Origin { manifest: digest, platform: is_index.then_some(platform) };
        self.images.note_origin(&image, origin);
        Ok((image, is_new))
    }

    /// Adds what the store lacks of an image; returns whether anything changed.
    async fn install(
        &self,
        session: &Session,
        manifest: &ImageManifest,
        names: &[Reference],
        progress: &Progress,
    ) -> Result<(Arc<Image>, bool)> {
        // An image's ID is the digest of its config, so a known image needs no download.
        if let Ok(known) = self.images.resolve(manifest.config.digest.as_str()) {
            let is_new = self.images.name_all(&known, names)?;
            return Ok((known, is_new));
        }

        let config = session.config(&manifest.config).await?;
        let image = Image::parse(&config)?;
        check_runnable(&image)?;
        let diff_ids = image.file.rootfs.diff_ids;
        if diff_ids.len() != manifest.layers.len() {
            return Err(Error::invalid(
                "invalid rootfs in image configuration: its layers are not those of the manifest",
            ));
        }

        let lease = install_layers(
            &self.images,
            session,
            &manifest.layers,
            &diff_ids,
            self.config().transfers,
            progress,
        )
        .await?;
        let images = self.images.clone();
        let names = names.to_vec();
        let added = blocking(move || images.add(&config, &names, &lease)).await?;
        Ok((added, true))
    }
}

/// The names that a pull gives its image.
fn names(reference: &Reference, digest: &Digest) -> Vec<Reference> {
    let mut names = vec![reference.with_digest(digest.clone())];
    if reference.digest().is_none() {
        names.push(reference.clone());
    }
    names
}

fn status_line(is_new: bool, reference: &Reference) -> Message {
    let status = if is_new { "Downloaded newer image" } else { "Image is up to date" };
    Message::status(format!("Status: {status} for {}", reference.familiar()))
}

/// The manifest selected for a platform.
pub(super) struct Selected {
    pub(super) manifest: ImageManifest,
    /// Whether an index named the image's platform.
    is_named: bool,
    /// The first manifest and the selected one, as the registry sent them.
    path: Vec<Vec<u8>>,
}

/// Returns the image's manifest. If an index was fetched, looks for the manifest there and in nested indexes.
pub(super) async fn select(
    session: &Session,
    fetched: Fetched,
    platform: &Platform,
) -> Result<Selected> {
    let mut path = vec![fetched.bytes];
    let entries = match fetched.manifest {
        Manifest::Image(manifest) => return Ok(Selected { manifest, is_named: false, path }),
        Manifest::Index(entries) => entries,
    };
    // The last entry is tried first. Entries beyond the limit of manifests to read need not be kept.
    let next = |entries| {
        let entries = candidates(entries, platform).into_iter().take(MANIFESTS_MAX).rev();
        // The rest of an entry may have megabytes.
        entries.map(|entry: Descriptor| (entry.offered().is_some(), entry.digest))
    };
    let mut left: Vec<_> = next(entries).collect();
    for _ in 0..MANIFESTS_MAX {
        let Some((is_named, digest)) = left.pop() else { return Err(no_match(platform)) };
        let fetched = session.manifest(Some(&digest)).await.map_err(|failure| failure.error)?;
        match fetched.manifest {
            Manifest::Index(entries) => left.extend(next(entries)),
            Manifest::Image(manifest) => {
                if is_named || is_for(session, &manifest, platform).await? {
                    path.push(fetched.bytes);
                    return Ok(Selected { manifest, is_named, path });
                }
            }
        }
    }
    Err(Error::invalid(format!(
        "invalid manifest list: none of its first {MANIFESTS_MAX} entries is for {platform}"
    )))
}

/// Whether an image's config names the platform. Content that is not an image has none.
async fn is_for(session: &Session, manifest: &ImageManifest, platform: &Platform) -> Result<bool> {
    let config = session.config(&manifest.config).await?;
    Ok(Image::parse(&config).is_ok_and(|image| platform.accepts_config(&image.platform())))
}
