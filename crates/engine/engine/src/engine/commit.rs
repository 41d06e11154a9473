//! `docker commit`: makes an image of a container.
//!
//! One thread packs the container's upper directory while another unpacks that archive as a layer, so the layer is
//! exactly what its digest says. The container is paused only until it is packed.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::sync::Arc;

use bollard_stubs::models::{ContainerConfig, ImageConfig};
use swarm_archive::pack::{Source, pack_directory};
use swarm_archive::tarball::COPY_BYTES;
use swarm_base::ErrorClass;
use swarm_base::error::{Error, Result, io as io_error};
use swarm_blocking::{Cancellable, blocking, to_completion};
use swarm_files::root::Root;
use swarm_image::{Child, Digest, Image, Reference, StagedLayer};

use super::Engine;
use super::lifecycle::create::merge;
use crate::container::{Container, Record, Status};

/// An empty file in the container's bundle while a commit or a backup has paused it.
pub(super) const PAUSE_MARK: &str = "paused-by-commit";

/// Options of a commit.
#[derive(Debug, Clone, Default)]
pub struct CommitOptions {
    /// The image's name, if it gets one.
    pub name: Option<Reference>,
    /// The image's author.
    pub author: String,
    /// The commit message.
    pub comment: String,
    /// Settings that replace the container's.
    pub config: ContainerConfig,
    /// Whether a running container is paused while its files are read.
    pub pause: bool,
}

impl Engine {
    /// Makes an image of a container's files and settings, without its mounts. `change` has the last word on the
    /// settings.
    pub async fn commit(
        &self,
        reference: &str,
        options: CommitOptions,
        change: impl FnOnce(ImageConfig) -> Result<ImageConfig> + Send + 'static,
    ) -> Result<Arc<Image>> {
        let engine = self.clone();
        let reference = reference.to_owned();
        to_completion(async move { engine.run_commit(&reference, options, change).await }).await
    }

    async fn run_commit(
        &self,
        reference: &str,
        options: CommitOptions,
        change: impl FnOnce(ImageConfig) -> Result<ImageConfig>,
    ) -> Result<Arc<Image>> {
        if options.name.as_ref().is_some_and(|name| name.digest().is_some()) {
            return Err(Error::invalid("cannot import digest reference"));
        }
        let container = self.container(reference)?;
        let record = container.record();
        if record.state.status == Status::Removing {
            let id = &container.id;
            return Err(Error::conflict(format!(
                "You cannot commit container {id} which is being removed"
            )));
        }
        let child = Child {
            config: settings(options.config, change, &record)?,
            name: options.name.map(Reference::or_latest),
            author: options.author,
            comment: options.comment,
            created_by: record.config.cmd.as_deref().unwrap_or_default().join(" "),
        };
        let name = child.name.as_ref().map_or_default(Reference::familiar);
        let comment = child.comment.clone();
        let images = self.inner.images.clone();
        let parent = images.hold_image(&Digest::parse(&record.image_id)?)?;
        let layer = self.stage_changes(&container, parent.image.clone(), options.pause).await?;
        let image = blocking(move || images.add_child(parent, layer, child)).await?;
        self.inner.images.await_report().await;
        let attributes =
            [("comment", comment), ("imageID", image.id.to_string()), ("imageRef", name)];
        container.publish(&self.inner.events, "commit", &attributes);
        Ok(image)
    }

    /// Turns a container's upper directory into a layer on top of `parent`.
    async fn stage_changes(
        &self,
        container: &Arc<Container>,
        parent: Arc<Image>,
        pause: bool,
    ) -> Result<StagedLayer> {
        let upper = container.overlay.upper();
        let upper = File::open(&upper).map_err(io_error(upper.display()))?;
        let (reader, writer) = io::pipe().map_err(io_error("starting the commit"))?;
        // With a larger pipe the two threads seldom wait for each other. The usual size works too.
        let _ = nix::fcntl::fcntl(&writer, nix::fcntl::FcntlArg::F_SETPIPE_SZ(1 << 20));
        let pack = move |merged: &Root| {
            let mut output = BufWriter::with_capacity(COPY_BYTES, writer);
            pack_directory(&upper, Source::Upper(merged), &mut output)?;
            output.flush().map_err(io_error("packing the container"))
        };
        let images = self.inner.images.clone();
        let archive = Cancellable::new(container.copies.removal.clone(), reader);
        let (packed, staged) = tokio::join!(
            self.while_paused(container, pause, || self.inner.files.with_root(container, pack)),
            blocking(move || images.stage_child(&parent, archive)),
        );
        // The failure of one thread closes the pipe, and so makes the other fail too.
        match (packed, staged) {
            (Err(_), _) if container.copies.removal.is_cancelled() => {
                Err(Error::conflict(format!("container {} was removed", container.id)))
            }
            (Err(packing), Err(staging)) if packing.is_broken_pipe() => Err(staging),
            (packed, staged) => packed.and(staged),
        }
    }

    /// Runs `work` while the container is paused, if `pause` is set and it runs. One that was paused stays so.
    async fn while_paused<F: Future<Output = Result<()>>>(
        &self,
        container: &Arc<Container>,
        pause: bool,
        work: impl FnOnce() -> F,
    ) -> Result<()> {
        if !pause {
            return work().await;
        }
        let _turn = container.copies.pausing.lock().await;
        if !container.read(Record::is_running) || container.is_paused() {
            return work().await;
        }
        let mark = container.bundle.join(PAUSE_MARK);
        if let Err(error) = File::create(&mark) {
            tracing::debug!(container.id = %container.id, %error, "the pause of a commit is not marked");
        }
        match self.pause(container.id.as_str()).await {
            Ok(()) => {
                let done = work().await;
                self.end_pause(container).await;
                done
            }
            Err(error) => {
                let _ = fs::remove_file(mark);
                // After a conflict nothing runs: the container has ended, or someone else has paused it.
                if error.class() == ErrorClass::Conflict { work().await } else { Err(error) }
            }
        }
    }

    /// Lets the containers continue that the previous daemon had paused for commits and backups.
    pub(crate) async fn resume_after_commits(&self) {
        for container in self.inner.containers.all() {
            if container.bundle.join(PAUSE_MARK).exists() {
                self.end_pause(&container).await;
            }
        }
    }

    pub(super) async fn end_pause(&self, container: &Arc<Container>) {
        if let Err(error) = self.resume(container).await {
            tracing::error!(container.id = %container.id, %error, "a container stays paused after a copy");
        }
        let _ = fs::remove_file(container.bundle.join(PAUSE_MARK));
    }
}

/// The settings of the image: those that the client gave, the container's for the rest, and then the changes.
fn settings(
    mut given: ContainerConfig,
    change: impl FnOnce(ImageConfig) -> Result<ImageConfig>,
    record: &Record,
) -> Result<ImageConfig> {
    merge(&mut given, for_image(&record.config)?);
    let mut config = change(for_image(&given)?)?;
    config.entrypoint.take_if(|words| words.is_empty());
    // As in Docker, changes can't leave the image without anything to run.
    if config.entrypoint.is_none() && config.cmd.as_ref().is_none_or(Vec::is_empty) {
        config.cmd.clone_from(&record.config.cmd);
    }
    Ok(config)
}

/// The part of a container's settings that an image can have.
fn for_image(config: &ContainerConfig) -> Result<ImageConfig> {
    let converted = serde_json::to_value(config).and_then(serde_json::from_value);
    converted.map_err(|error| Error::system("encode image config").with_source(error))
}
