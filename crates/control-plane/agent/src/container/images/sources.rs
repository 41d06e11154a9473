//! Gets an image that the node lacks from the sources that the leader names, one after the other.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use swarm_base::ErrorClass;
use swarm_base::error::Error;
use swarm_blocking::{BlockingStream, blocking};
use swarm_image::{Digest, Progress};
use swarm_image_transfer::{Expected, Receiver};
use swarm_peer::Subject;
use swarm_proto::images::{Holder, LocateRequest};
use swarm_registry::PullRequest;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::progress::Shown;
use super::tracker::Turn;
use super::{Purpose, TaskImages};

/// How many holders a fetch tries. If so many fail, the cause is probably this node.
const HOLDERS_MAX: usize = 8;
/// How often all holders are tried, and the pause in between. A transfer also fails if the leader changes while it is
/// set up or relayed, or if the holder's daemon restarts.
const ROUNDS_MAX: u32 = 3;
const ROUND_PAUSE: Duration = Duration::from_secs(1);
/// How long a holder may send nothing. It first measures its layers, which takes seconds for millions of files.
const HOLDER_PATIENCE: Duration = Duration::from_secs(15);
/// The progress of a build's fetch until the leader names a holder.
pub(super) const AWAITS_HOLDER: &str = "waiting for a node that has the image";

/// An image that the node has.
#[derive(Debug, Clone)]
pub(super) struct Fetched {
    pub(super) id: Digest,
    /// Where it came from, for users; empty if the node had it.
    pub(super) source: String,
}

/// Why the node has not got an image.
#[derive(Debug, Clone, thiserror::Error)]
pub(super) enum FetchError {
    /// No node that is up has this build.
    #[error("no node has the service's build {}", .0.short())]
    MissingBuild(Digest),
    /// Every source has failed.
    #[error("{0}")]
    Failed(String),
    /// The leader has not named a source.
    #[error("{0}")]
    Postponed(String),
}

/// One fetch, with the sources that have failed.
pub(super) struct Search {
    images: TaskImages,
    shown: Shown,
    request: LocateRequest,
    /// Holds the layers that failed transfers have brought.
    receiver: Arc<Mutex<Receiver>>,
    /// The latest failure of a holder, other than its answer that it can't send the image.
    failure: Option<String>,
    /// The latest such answer.
    refusal: Option<String>,
    rounds: u32,
}

impl Search {
    pub(super) fn new(images: TaskImages, purpose: Option<Purpose>, shown: Shown) -> Self {
        let receiver = Arc::new(Mutex::new(Receiver::new(&images.store)));
        let request = LocateRequest { purpose, waits_for_build: true, ..LocateRequest::default() };
        Self { images, shown, request, receiver, failure: None, refusal: None, rounds: 1 }
    }

    /// Gets an image that no registry has.
    pub(super) async fn local(mut self, id: Digest) -> Result<Fetched, FetchError> {
        let expected = Expected { id, digest: None, is_trusted: false, names: Vec::new() };
        while self.request.excluded_node_ids.len() < HOLDERS_MAX {
            self.shown.text(AWAITS_HOLDER.to_owned());
            let turn = self.images.tracker.locate(&self.request).await;
            let turn = turn.map_err(|error| FetchError::Postponed(error.to_string()))?;
            let Some(holder) = &turn.holder else {
                if self.begin_round().await {
                    continue;
                }
                break;
            };
            if let Some(fetched) = self.read(holder, expected.clone()).await {
                turn.finish();
                return Ok(fetched);
            }
        }
        Err(match self.failure.or(self.refusal) {
            Some(failure) => FetchError::Failed(failure),
            None => FetchError::MissingBuild(expected.id),
        })
    }

    /// Gets the image with this digest from another node, or from its registry.
    pub(super) async fn pinned(
        self,
        pull: &PullRequest,
        digest: &Digest,
    ) -> Result<Fetched, FetchError> {
        self.by_digest(pull, digest, None).await
    }

    /// The registry is not asked if it has failed already.
    async fn by_digest(
        mut self,
        pull: &PullRequest,
        digest: &Digest,
        mut registry_failure: Option<Error>,
    ) -> Result<Fetched, FetchError> {
        self.request.digest = digest.to_string();
        let mut names = vec![pull.reference.with_digest(digest.clone())];
        names.extend(pull.reference.digest().is_none().then(|| pull.reference.clone()));
        loop {
            let turn = self.turn().await;
            if turn.holder.is_none() && registry_failure.is_some() && self.begin_round().await {
                continue;
            }
            let fetched = match (&turn.holder, &registry_failure) {
                (Some(holder), _) => {
                    self.read_offered(holder, Some(digest.clone()), names.clone()).await
                }
                (None, None) => {
                    self.pull(pull).await.map_err(|error| registry_failure = Some(error)).ok()
                }
                (None, Some(error)) => return Err(self.failed(error)),
            };
            if let Some(fetched) = fetched {
                turn.finish();
                return Ok(fetched);
            }
            self.request.is_registry_excluded = registry_failure.is_some();
        }
    }

    /// Gets the image of a tag after its registry has failed with `error`: the one that a manager has under the tag, or
    /// else the one that the slot's standby came with, or that the service last had. The tag is not set here, so that the next task asks again.
    pub(super) async fn tagged(
        mut self,
        pull: &PullRequest,
        error: Error,
    ) -> Result<Fetched, FetchError> {
        self.request.is_registry_excluded = true;
        let (last_digest, standby_image_id) = loop {
            let turn = self.turn().await;
            let Some(holder) = &turn.holder else {
                break (turn.last_digest, turn.standby_image_id);
            };
            if let Some(fetched) = self.read_offered(holder, None, Vec::new()).await {
                return Ok(fetched);
            }
        };
        if Digest::parse(&standby_image_id).is_ok()
            && let Ok(image) = self.images.store.resolve(&standby_image_id)
        {
            return Ok(Fetched { id: image.id.clone(), source: "the slot's standby".to_owned() });
        }
        let Ok(digest) = Digest::parse(&last_digest) else { return Err(self.failed(&error)) };
        let pull =
            PullRequest { reference: pull.reference.with_digest(digest.clone()), ..pull.clone() };
        if let Some(id) = self.images.store.owner_of(&pull.reference) {
            return Ok(Fetched { id, source: String::new() });
        }
        self.by_digest(&pull, &digest, Some(error)).await
    }

    /// The next source of a registry's image. Without a leader, that is the registry.
    async fn turn(&self) -> Turn {
        if self.request.purpose.is_none() || self.request.excluded_node_ids.len() >= HOLDERS_MAX {
            return Turn::alone();
        }
        self.shown.text("waiting for the image, which other nodes are fetching".to_owned());
        self.images.tracker.locate(&self.request).await.unwrap_or_else(|_| Turn::alone())
    }

    /// Gives the holders that have failed another chance; returns whether it did.
    async fn begin_round(&mut self) -> bool {
        if self.failure.is_none()
            || self.request.excluded_node_ids.is_empty()
            || self.rounds >= ROUNDS_MAX
        {
            return false;
        }
        self.rounds += 1;
        self.request.excluded_node_ids.clear();
        tokio::time::sleep(ROUND_PAUSE).await;
        true
    }

    fn failed(&self, registry: &Error) -> FetchError {
        FetchError::Failed(match self.failure.as_ref().or(self.refusal.as_ref()) {
            Some(holder) => format!("{registry}; {holder}"),
            None => registry.to_string(),
        })
    }

    async fn pull(&self, request: &PullRequest) -> Result<Fetched, Error> {
        let registry = request.reference.domain();
        let (progress, lines) = Progress::channel();
        let pull = self.images.registries.pull_for_task(request, &progress);
        let image = tokio::select! {
            image = pull => image?,
            () = self.shown.pull(lines, registry) => unreachable!("`progress` keeps the lines open"),
        };
        Ok(Fetched { id: image.id.clone(), source: format!("registry {registry}") })
    }

    /// Reads the image that the holder says it has under a name.
    async fn read_offered(
        &mut self,
        holder: &Holder,
        digest: Option<Digest>,
        names: Vec<swarm_image::Reference>,
    ) -> Option<Fetched> {
        match Digest::parse(&holder.image_id) {
            Ok(id) => {
                self.read(holder, Expected { id, digest, is_trusted: holder.is_trusted, names })
                    .await
            }
            Err(error) => {
                self.pass_over(holder, &error.into());
                None
            }
        }
    }

    async fn read(&mut self, holder: &Holder, expected: Expected) -> Option<Fetched> {
        let id = expected.id.clone();
        match self.transfer(holder, expected).await {
            Ok(bytes) => {
                info!(image.id = %id, node.id = holder.node_id, bytes, "fetched an image from another node");
                Some(Fetched { id, source: format!("node {}", holder.hostname) })
            }
            Err(error) => {
                self.pass_over(holder, &error);
                None
            }
        }
    }

    fn pass_over(&mut self, holder: &Holder, error: &Error) {
        warn!(
            node.id = holder.node_id,
            error = error.to_string(),
            "failed to fetch an image from another node"
        );
        let text = format!("fetching from {} failed: {error}", holder.hostname);
        let latest = if error.class() == ErrorClass::NotFound {
            &mut self.refusal
        } else {
            &mut self.failure
        };
        *latest = Some(text);
        self.request.excluded_node_ids.push(holder.node_id.clone());
    }

    /// Returns the bytes of the layers that have moved.
    async fn transfer(&self, holder: &Holder, expected: Expected) -> Result<u64, Error> {
        self.shown.text(format!("fetching the image from {}", holder.hostname));
        let opened = self
            .images
            .peers
            .open(&holder.node_id, Subject::ImageId(expected.id.to_string()))
            .await;
        let stream = opened.map_err(|error| Error::system(error.to_string()))?;
        let cancel = CancellationToken::new();
        let _cancel_on_drop = cancel.clone().drop_guard();
        let stream = BlockingStream::new(stream, HOLDER_PATIENCE, cancel);
        let receiver = self.receiver.clone();
        let shown = self.shown.clone();
        let hostname = holder.hostname.clone();
        blocking(move || {
            let mut moved = 0;
            receiver.lock().receive(&expected, stream, |done, total| {
                moved = done;
                shown.bytes(done, total, &hostname);
            })?;
            Ok(moved)
        })
        .await
    }
}
