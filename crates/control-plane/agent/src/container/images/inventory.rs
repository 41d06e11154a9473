//! The messages in which a node lists its images for the leader.
//!
//! The first message has the most important images. If the leader accepts deltas, those bring the other images and all
//! changes. Otherwise each change repeats the first message.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{Stream, stream};
use swarm_blocking::blocking;
use swarm_image::{Digest, ImageStore, Listed};
use swarm_proto::images::{Inventory, Name, StoredImage};
use tokio::sync::watch;

/// The limits of a message, which keep it below gRPC's 4 MiB.
const IMAGES_MAX: usize = 2000;
const NAMES_MAX: usize = 10_000;
/// The pause after a change. Adding one image changes the store several times.
const PAUSE: Duration = Duration::from_millis(10);

/// What the leader has been told.
#[derive(Default)]
struct Sent {
    images: BTreeMap<String, StoredImage>,
    revision: u64,
    /// Whether the next message must wait for a change.
    is_done: bool,
}

impl Sent {
    /// The next message towards `all`, which has the most important images first.
    fn next(&mut self, all: Vec<StoredImage>, revision: u64, is_delta: bool) -> Inventory {
        if !is_delta {
            self.images.clear();
        }
        let present: BTreeSet<_> = all.iter().map(|image| &image.id).collect();
        let removed = self.images.keys().filter(|id| !present.contains(id));
        let removed_ids: Vec<_> = removed.take(IMAGES_MAX).cloned().collect();
        let mut is_complete = removed_ids.len() < IMAGES_MAX;
        let mut images = Vec::new();
        let mut names = 0;
        for image in all.into_iter().filter(|image| self.images.get(&image.id) != Some(image)) {
            if images.len() < IMAGES_MAX && names + image.names.len() <= NAMES_MAX {
                names += image.names.len();
                images.push(image);
            } else {
                is_complete = false;
            }
        }
        removed_ids.iter().for_each(|id| drop(self.images.remove(id)));
        self.images.extend(images.iter().map(|image| (image.id.clone(), image.clone())));
        self.is_done = is_complete || !is_delta;
        if self.is_done {
            self.revision = revision;
        }
        Inventory { images, revision: self.revision, is_delta, removed_ids }
    }
}

/// The messages for one call.
pub(super) fn inventories(
    store: ImageStore,
    accepts_deltas: watch::Receiver<bool>,
) -> impl Stream<Item = Inventory> {
    let state = (store.changes(), store, accepts_deltas, Sent::default());
    stream::unfold(state, |(mut changes, store, mut accepts_deltas, mut sent)| async move {
        if sent.is_done {
            tokio::select! {
                changed = changes.changed() => changed.ok()?,
                changed = accepts_deltas.changed() => changed.ok()?,
            }
            let _ = tokio::time::timeout(PAUSE, store.report_awaited()).await;
        }
        let revision = *changes.borrow_and_update();
        let reader = store.clone();
        let all = blocking(move || Ok(list(&reader))).await.ok()?;
        let next = sent.next(all, revision, *accepts_deltas.borrow_and_update());
        Some((next, (changes, store, accepts_deltas, sent)))
    })
}

/// All images: first those that the swarm uses, and then the newest of those that a service could name.
fn list(store: &ImageStore) -> Vec<StoredImage> {
    let mut all = store.inventory();
    all.sort_by_key(|image| {
        (!image.is_kept, !image.is_fetched, image.names.is_empty(), Reverse(image.tagged_at_nanos))
    });
    all.into_iter().map(|image| describe(store, image)).collect()
}

fn describe(store: &ImageStore, image: Listed) -> StoredImage {
    let Listed { id, names, is_fetched, is_surplus, grants, architecture, tagged_at_nanos, .. } =
        image;
    let mut names: Vec<_> =
        names.into_iter().map(|reference| name(store, &id, reference)).collect();
    names.sort_by_key(|name| Reverse(name.tagged_at_nanos));
    names.truncate(NAMES_MAX);
    StoredImage {
        id: id.to_string(),
        names,
        is_fetched,
        is_surplus,
        grants,
        architecture,
        tagged_at_nanos,
    }
}

fn name(store: &ImageStore, id: &Digest, reference: String) -> Name {
    let digest = reference.split_once('@').and_then(|(_, digest)| Digest::parse(digest).ok());
    let is_proven = digest.is_some_and(|digest| store.has_manifests(id, &digest));
    Name { tagged_at_nanos: store.named_at_nanos(&reference), reference, is_proven }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    fn images(numbers: Range<usize>) -> Vec<StoredImage> {
        numbers
            .map(|number| StoredImage { id: number.to_string(), ..StoredImage::default() })
            .collect()
    }

    #[test]
    fn deltas_bring_any_number_of_images_and_only_the_last_has_the_revision() {
        let mut sent = Sent::default();
        let mut next = |numbers, revision, is_delta| {
            let message = sent.next(images(numbers), revision, is_delta);
            (message.images.len(), message.removed_ids.len(), message.revision)
        };
        assert_eq!(next(0..4500, 1, false), (2000, 0, 1));
        assert_eq!(next(0..4500, 2, true), (2000, 0, 1));
        assert_eq!(next(0..4500, 2, true), (500, 0, 2));
        assert_eq!(next(3..4501, 3, true), (1, 3, 3));
        assert_eq!(next(3..4501, 4, false), (2000, 0, 4));
    }
}
