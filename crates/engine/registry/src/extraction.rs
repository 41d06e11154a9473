//! Brings the layers of a pull into the store: downloads and unpacks several at once, and stores them together.
//!
//! A layer is unpacked only after its blob has been verified, so a registry that lies can't fill the disk.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::StreamExt;
use futures::stream::FuturesOrdered;
use swarm_archive::{GZIP, decompress};
use swarm_base::error::{Result, io};
use swarm_blocking::{Cancellable, blocking};
use swarm_files::durable::ScratchDirectory;
use swarm_files::footprint::Footprint;
use swarm_image::{
    Bar, Digest, ImageStore, Lease, Progress, Reference, StagedLayer, chain_ids, stagings_at_once,
};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::download::Download;
use super::known::KnownBlob;
use super::manifest::Descriptor;
use super::session::Session;

/// The files of a layer seldom take more than this many times the size of its blob.
const USUAL_COMPRESSION: u64 = 3;

/// A layer to unpack.
struct Extraction {
    images: ImageStore,
    repository: Reference,
    parent: Option<Digest>,
    diff_id: Digest,
    blob: Digest,
    progress: Progress,
    /// Another layer has failed, or the pull was cancelled.
    stop: CancellationToken,
}

/// Adds the layers that the store lacks. Returns the lease of all layers.
pub(super) async fn install_layers(
    images: &ImageStore,
    session: &Session,
    layers: &[Descriptor],
    diff_ids: &[Digest],
    transfers: crate::tuning::Transfers,
    progress: &Progress,
) -> Result<Lease> {
    let mut lease = Lease::new(images);
    let chain = chain_ids(diff_ids);
    let missing = layers.iter().zip(&chain).filter(|(_, id)| !images.hold_layer(id, &mut lease));
    let blob_bytes = missing.fold(0_u64, |sum, (layer, _)| sum.saturating_add(layer.size));
    // Some blobs are still being downloaded while others are unpacked.
    let wanted = Footprint { bytes: blob_bytes.saturating_mul(1 + USUAL_COMPRESSION), inodes: 0 };
    let room = images.room().clone();
    blocking(move || Ok(room.make(wanted))).await?;
    let scratch = ScratchDirectory::new(&images.scratch()).map_err(io("create download folder"))?;
    let downloads = Arc::new(Semaphore::new(transfers.downloads_max));
    let threads = Semaphore::new(stagings_at_once());
    // Dropping this future does not end the threads that unpack, so the guard tells them to stop.
    let stop = CancellationToken::new();
    let _stop_on_drop = stop.clone().drop_guard();

    let mut extractions = FuturesOrdered::new();
    for (number, layer) in layers.iter().enumerate() {
        if images.hold_layer(&chain[number], &mut lease) {
            note_repository(images, &chain[number], session.reference(), &layer.digest);
            progress.step(layer.digest.short(), "Already exists").await;
            continue;
        }

        progress.step(layer.digest.short(), "Pulling fs layer").await;
        let target = scratch.path().join(number.to_string());
        let download = Download::start(
            session.clone(),
            layer.clone(),
            target,
            downloads.clone(),
            transfers.download_attempts_max,
            progress.clone(),
        );
        let extraction = Extraction {
            images: images.clone(),
            repository: session.reference().clone(),
            parent: chain[..number].last().cloned(),
            diff_id: diff_ids[number].clone(),
            blob: layer.digest.clone(),
            progress: progress.clone(),
            stop: stop.clone(),
        };
        extractions.push_back(extraction.run(download, &threads));
    }

    // All threads end before a failure is reported, so that they leave nothing behind.
    let mut staged = Vec::new();
    let mut failure = None;
    while let Some(outcome) = extractions.next().await {
        match outcome {
            Some(Ok((blob, layer))) => {
                progress.step(blob.short(), "Pull complete").await;
                staged.push(layer);
            }
            Some(Err(error)) => failure = failure.or(Some(error)),
            None => {}
        }
    }

    let images = images.clone();
    blocking(move || match failure {
        Some(error) => Err(error),
        None => images.store_layers(staged, &mut lease).map(|()| lease),
    })
    .await
}

impl Extraction {
    /// Returns the layer with the digest of its blob; nothing if it was stopped.
    async fn run(
        self,
        download: Download,
        threads: &Semaphore,
    ) -> Option<Result<(Digest, StagedLayer)>> {
        let stop = self.stop.clone();
        let blob = self.blob.clone();
        let downloaded: Result<PathBuf> = stop.run_until_cancelled(download.finish()).await?;
        let outcome = match downloaded {
            Ok(file) => {
                let _permit = threads.acquire().await;
                blocking(move || self.unpack(&file)).await
            }
            Err(error) => Err(error),
        };
        if stop.is_cancelled() {
            return None;
        }
        Some(outcome.map(|layer| (blob, layer)).inspect_err(|_| stop.cancel()))
    }

    fn unpack(self, path: &Path) -> Result<StagedLayer> {
        let file = File::open(path).map_err(io("open layer"))?;
        // What is removed early seldom reaches the disk.
        fs::remove_file(path).map_err(io("remove layer archive"))?;
        let size = file.metadata().map_err(io("open layer"))?.len();
        let mut magic = [0; 2];
        let is_gzip = file.read_exact_at(&mut magic, 0).is_ok() && magic == GZIP;
        let bar = Bar::new(self.blob.short(), "Extracting", size, &self.progress);
        let tar = decompress(bar.watch(file)).map_err(io("read layer"))?;
        let tar = Cancellable::new(self.stop, tar);
        let layer = self.images.stage_layer(self.parent.as_ref(), Some(&self.diff_id), tar)?;
        if is_gzip {
            let blob = KnownBlob::new(&self.repository, (self.blob, size), &self.diff_id);
            blob.note(layer.directory(), &self.images.scratch());
        }
        Ok(layer)
    }
}

/// Notes that another repository has a known blob of a layer. A manifest alone does not make a blob known.
fn note_repository(images: &ImageStore, chain: &Digest, repository: &Reference, digest: &Digest) {
    let directory = images.layer_directory(chain);
    if let Some(known) = KnownBlob::all(&directory).into_iter().find(|blob| blob.digest == *digest)
    {
        let blob = KnownBlob::new(repository, (known.digest, known.size), &known.diff_id);
        blob.note(&directory, &images.scratch());
    }
}
