//! Downloads layers: a few at a time, into scratch files, with retries if the connection breaks or the registry has an
//! internal error. A retry asks only for the rest.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use reqwest::header::CONTENT_RANGE;
use reqwest::{Response, StatusCode};
use swarm_base::error::{Error, Result, io};
use swarm_docker_values::digest::Hasher;
use swarm_image::{Message, Progress};
use tokio::fs::File;
use tokio::io::{AsyncSeekExt, AsyncWriteExt};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use super::failure::broken;
use super::http::{self, Problem};
use super::manifest::Descriptor;
use super::retry::wait;
use super::session::Session;

/// More frequent progress updates are not worth their cost.
const BAR_INTERVAL: Duration = Duration::from_millis(100);

/// A download in progress; dropping it aborts it.
pub(super) struct Download {
    task: JoinHandle<Result<PathBuf>>,
}

impl Download {
    /// Starts downloading a layer to `target`, as soon as `permits` has a permit.
    pub(super) fn start(
        session: Session,
        layer: Descriptor,
        target: PathBuf,
        permits: Arc<Semaphore>,
        attempts_max: u32,
        progress: Progress,
    ) -> Self {
        let task = tokio::spawn(async move {
            let id = layer.digest.short().to_owned();
            if permits.available_permits() == 0 {
                progress.step(&id, "Waiting").await;
            }
            let _permit = permits
                .acquire()
                .await
                .map_err(|e| Error::system("download stopped").with_source(e))?;

            let file = File::create(&target).await.map_err(io("store layer"))?;
            let mut received = Received { file, hash: Hasher::default(), bytes: 0 };
            fetch_with_retries(&session, &layer, &mut received, attempts_max, &progress).await?;

            progress.step(&id, "Verifying Checksum").await;
            progress.step(&id, "Download complete").await;
            Ok(target)
        });
        Self { task }
    }

    /// Waits for the download and returns its file.
    pub(super) async fn finish(mut self) -> Result<PathBuf> {
        (&mut self.task)
            .await
            .map_err(|e| Error::system("download was interrupted").with_source(e))?
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        self.task.abort();
    }
}

enum FetchError {
    /// Another attempt may succeed.
    Temporary(Error),
    /// Another attempt would fail too.
    Permanent(Error),
}

type Fetching<T> = std::result::Result<T, FetchError>;

/// The part of a layer that has arrived.
struct Received {
    file: File,
    hash: Hasher,
    bytes: u64,
}

impl Received {
    async fn add(&mut self, chunk: &[u8]) -> Fetching<()> {
        self.bytes += chunk.len() as u64;
        self.hash.update(chunk);
        self.file.write_all(chunk).await.map_err(not_stored)
    }

    async fn discard(&mut self) -> Fetching<()> {
        self.bytes = 0;
        self.hash = Hasher::default();
        self.file.set_len(0).await.map_err(not_stored)?;
        self.file.rewind().await.map(drop).map_err(not_stored)
    }
}

/// Fetches a layer, and tries again after temporary errors until it has made `attempts_max` attempts.
async fn fetch_with_retries(
    session: &Session,
    layer: &Descriptor,
    received: &mut Received,
    attempts_max: u32,
    progress: &Progress,
) -> Result<()> {
    let mut attempt = 1;
    loop {
        match fetch(session, layer, received, progress).await {
            Ok(()) => return Ok(()),
            Err(FetchError::Permanent(error)) => return Err(error),
            Err(FetchError::Temporary(error)) if attempt >= attempts_max => return Err(error),
            Err(FetchError::Temporary(error)) => {
                tracing::info!(layer = %layer.digest, %error, attempt, "retrying layer download");
                wait(layer.digest.short(), attempt, progress).await;
                attempt += 1;
            }
        }
    }
}

/// Makes one attempt to fetch the rest of a layer.
async fn fetch(
    session: &Session,
    layer: &Descriptor,
    received: &mut Received,
    progress: &Progress,
) -> Fetching<()> {
    let mut response = open(session, layer, received).await?;
    let is_resumed = received.bytes > 0;
    let announced = response.content_length().map(|rest| rest.saturating_add(received.bytes));
    // Without a limit, a response that never ends would fill the disk.
    let Some(size) = Some(layer.size).filter(|size| *size > 0).or(announced) else {
        let message = format!(
            "neither the manifest nor the registry gives the size of layer {}",
            layer.digest
        );
        return Err(FetchError::Permanent(Error::system(message)));
    };

    let interrupted = |problem: Problem| {
        let cause = broken(&problem, session.reference().domain()).unwrap_or_default();
        FetchError::Temporary(
            Error::system(format!("download layer: {cause}")).with_source(problem),
        )
    };
    let mut shown = Instant::now();
    while let Some(chunk) = http::piece(&mut response).await.map_err(interrupted)? {
        if received.bytes + chunk.len() as u64 > size {
            let message = format!("layer {} is longer than its manifest says", layer.digest);
            return Err(FetchError::Permanent(Error::system(message)));
        }
        received.add(&chunk).await?;
        if shown.elapsed() >= BAR_INTERVAL {
            shown = Instant::now();
            progress.hint(
                Message::of(layer.digest.short(), "Downloading")
                    .with_progress(Some(received.bytes), Some(size)),
            );
        }
    }
    received.file.flush().await.map_err(not_stored)?;

    if std::mem::take(&mut received.hash).finish() == layer.digest {
        return Ok(());
    }
    let message = format!("filesystem layer verification failed for digest {}", layer.digest);
    // A response without a length can break off unnoticed. If a whole one is wrong, the next would be the same.
    let may_be_cut = announced.is_none() && received.bytes < size;
    if is_resumed || may_be_cut {
        received.discard().await?;
        return Err(FetchError::Temporary(Error::system(message)));
    }
    Err(FetchError::Permanent(Error::system(message)))
}

/// Returns a response that continues what was received. If the server can't continue, that is discarded.
async fn open(
    session: &Session,
    layer: &Descriptor,
    received: &mut Received,
) -> Fetching<Response> {
    if received.bytes > 0 {
        match session.blob_from(&layer.digest, received.bytes).await {
            Ok(response) if response.status() != StatusCode::PARTIAL_CONTENT => {
                received.discard().await?;
                return Ok(response);
            }
            Ok(response) if start(&response) == Some(received.bytes) => return Ok(response),
            Err(failure) if failure.temporary => return Err(FetchError::Temporary(failure.error)),
            // It has sent another range, or has refused this one.
            _ => received.discard().await?,
        }
    }
    match session.blob(&layer.digest).await {
        Ok(response) => Ok(response),
        Err(failure) if failure.temporary => Err(FetchError::Temporary(failure.error)),
        Err(failure) => Err(FetchError::Permanent(failure.error)),
    }
}

/// The first number in `Content-Range: bytes 100-199/200`.
fn start(response: &Response) -> Option<u64> {
    let range = response.headers().get(CONTENT_RANGE)?.to_str().ok()?;
    range.strip_prefix("bytes ")?.split_once('-')?.0.parse().ok()
}

fn not_stored(error: std::io::Error) -> FetchError {
    FetchError::Permanent(io("store layer")(error))
}
