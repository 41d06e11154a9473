//! Tells the leader which images the node has, and does what it answers: keeps images, fetches spare copies, and removes
//! what nothing names if the disk is nearly full.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use futures::{Stream, stream};
use swarm_base::Backoff;
use swarm_base::error::{Error, io};
use swarm_blocking::blocking;
use swarm_files::space::Space;
use swarm_image::{Digest, ImageStore, Listed};
use swarm_proto::Channel;
use swarm_proto::images::images_client::ImagesClient;
use swarm_proto::images::{Duties, Inventory, Name, StoredImage};
use tokio::sync::watch;
use tonic::{Code, Status};
use tracing::{debug, info, warn};

use super::tracker::Link;
use super::{Purpose, TaskImages};
use crate::remarks::Remarks;

/// The limits of an inventory, which keep it below gRPC's 4 MiB.
const IMAGES_MAX: usize = 2000;
const NAMES_MAX: usize = 10_000;
/// The pause after an inventory. Adding one image changes the store several times.
const INVENTORY_PAUSE: Duration = Duration::from_millis(10);
/// The delays before a call to the leader, or the fetch of a spare copy, is repeated.
const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(30);
/// How often the disk is measured while there are images that may be removed.
const DISK_INTERVAL: Duration = Duration::from_secs(10);

/// Ends the link together with its session.
struct LinkGuard<'a>(&'a TaskImages);

impl Drop for LinkGuard<'_> {
    fn drop(&mut self) {
        self.0.unlink();
    }
}

impl TaskImages {
    /// Runs for the length of a session.
    pub(crate) async fn follow(&self, channel: Channel) -> Infallible {
        let _guard = LinkGuard(self);
        let mut retry = Backoff::new(RETRY_FIRST, RETRY_MAX);
        loop {
            match self.follow_once(channel.clone()).await {
                Err(status) if status.code() == Code::Unimplemented => break,
                ended => debug!(?ended, "the leader's stream of duties for images has ended"),
            }
            self.unlink();
            tokio::time::sleep(retry.next_delay()).await;
        }
        self.tracker.0.send_replace(Link::Unsupported);
        // Nobody would ever release them.
        self.release().await;
        std::future::pending().await
    }

    /// Lets users prune the images that the node has kept for its swarm.
    pub(crate) async fn release(&self) {
        self.keep(BTreeSet::new()).await;
    }

    fn unlink(&self) {
        self.tracker.0.send_replace(Link::NoSession);
        self.store.confirm_report(None);
    }

    async fn follow_once(&self, channel: Channel) -> Result<(), Status> {
        let mut client = ImagesClient::new(channel.clone());
        let mut messages = client.follow(inventories(self.store.clone())).await?.into_inner();
        self.tracker.0.send_replace(Link::Up(channel));
        let Some(first) = messages.message().await? else { return Ok(()) };
        self.store.confirm_report(first.confirmed_revision);
        let duties = watch::Sender::new(first);
        let receive = async {
            while let Some(next) = messages.message().await? {
                self.store.confirm_report(next.confirmed_revision);
                duties.send_replace(next);
            }
            Ok(())
        };
        tokio::select! {
            ended = receive => ended,
            never = self.protect(duties.subscribe()) => match never {},
            never = self.fetch_spares(duties.subscribe()) => match never {},
            never = self.collect(duties.subscribe()) => match never {},
        }
    }

    async fn protect(&self, mut duties: watch::Receiver<Duties>) -> Infallible {
        let mut changes = self.store.changes();
        loop {
            let kept = digests(&duties.borrow_and_update().kept_ids);
            self.keep(kept).await;
            // Both senders outlive this future.
            tokio::select! {
                _ = duties.changed() => {}
                _ = changes.changed() => {}
            }
        }
    }

    async fn keep(&self, kept: BTreeSet<Digest>) {
        let store = self.store.clone();
        if let Err(error) = blocking(move || store.keep(&kept)).await {
            warn!(%error, "failed to record which images the swarm needs");
        }
    }

    async fn fetch_spares(&self, mut duties: watch::Receiver<Duties>) -> Infallible {
        let mut changes = self.store.changes();
        let mut retry = Backoff::new(RETRY_FIRST, RETRY_MAX);
        loop {
            let kept = digests(&duties.borrow_and_update().kept_ids);
            let mut has_failed = false;
            for id in kept {
                let purpose = Purpose::SpareId(id.to_string());
                if let Err(error) = self.fetch_local(purpose, &id, &Remarks::default()).await {
                    warn!(image.id = %id, error = error.to_string(), "failed to fetch a spare copy of an image");
                    has_failed = true;
                }
            }
            if has_failed {
                tokio::time::sleep(retry.next_delay()).await;
                continue;
            }
            retry.reset();
            tokio::select! {
                _ = duties.changed() => {}
                _ = changes.changed() => {}
            }
        }
    }

    async fn collect(&self, mut duties: watch::Receiver<Duties>) -> Infallible {
        loop {
            let unnamed = digests(&duties.borrow_and_update().unnamed_ids);
            let has_any = !unnamed.is_empty();
            let images = self.clone();
            if has_any && let Err(error) = blocking(move || images.make_room(unnamed)).await {
                warn!(%error, "failed to remove images that no service names");
            }
            tokio::select! {
                _ = duties.changed() => {}
                () = tokio::time::sleep(DISK_INTERVAL), if has_any => {}
            }
        }
    }

    /// Removes these images, oldest first, until the disk is below the threshold.
    fn make_room(&self, ids: BTreeSet<Digest>) -> Result<(), Error> {
        let mut images: Vec<_> =
            ids.iter().filter_map(|id| self.store.resolve(id.as_str()).ok()).collect();
        images.sort_by(|a, b| a.file.created.cmp(&b.file.created));
        for image in images {
            if used_percent(&self.store)? < u64::from(self.gc_threshold) {
                break;
            }
            if self.store.remove_fetched(&image.id, &|id| self.engine.image_users_and_tasks(id))? {
                info!(image.id = %image.id, "removed an image that no service names, since the disk is nearly full");
            }
        }
        Ok(())
    }
}

fn used_percent(store: &ImageStore) -> Result<u64, Error> {
    Space::at(&store.scratch()).map(Space::used_percent).map_err(io("measuring the disk"))
}

fn digests(ids: &[String]) -> BTreeSet<Digest> {
    ids.iter().filter_map(|id| Digest::parse(id).ok()).collect()
}

/// The store's inventory, and then each new one.
fn inventories(store: ImageStore) -> impl Stream<Item = Inventory> {
    let changes = store.changes();
    stream::unfold((store, changes, true), |(store, mut changes, is_first)| async move {
        if !is_first {
            changes.changed().await.ok()?;
            let _ = tokio::time::timeout(INVENTORY_PAUSE, store.report_awaited()).await;
            changes.mark_unchanged();
        }
        let reader = store.clone();
        let next = blocking(move || Ok(inventory(&reader))).await.ok()?;
        Some((next, (store, changes, false)))
    })
}

fn inventory(store: &ImageStore) -> Inventory {
    let revision = *store.changes().borrow();
    let mut all = store.inventory();
    // If there are too many, those go first that the swarm uses, and then those that a service could name.
    all.sort_by_key(|image| (!image.is_kept && !image.is_fetched, image.names.is_empty()));
    let mut names_left = NAMES_MAX;
    let mut images = Vec::new();
    for image in all.into_iter().take(IMAGES_MAX) {
        let Listed { id, mut names, is_fetched, grants, architecture, tagged_at_nanos, .. } = image;
        names.truncate(names_left);
        names_left -= names.len();
        let names = names.into_iter().map(|reference| name(store, &id, reference)).collect();
        images.push(StoredImage {
            id: id.to_string(),
            names,
            is_fetched,
            grants,
            architecture,
            tagged_at_nanos,
        });
    }
    Inventory { images, revision }
}

fn name(store: &ImageStore, id: &Digest, reference: String) -> Name {
    let digest = reference.split_once('@').and_then(|(_, digest)| Digest::parse(digest).ok());
    let is_proven = digest.is_some_and(|digest| store.has_manifests(id, &digest));
    Name { tagged_at_nanos: store.named_at_nanos(&reference), reference, is_proven }
}
