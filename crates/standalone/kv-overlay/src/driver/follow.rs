//! Watches the documents, and applies them to the node. While the store is away, the node keeps what it knows.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use tokio::time::sleep;

use super::{ClusterStore, RETRY_DELAY};
use crate::frames::Frames;

impl ClusterStore {
    pub(super) async fn follow(&self) {
        let mut tell = |documents: &BTreeMap<String, String>| {
            if self.is_away.swap(false, Ordering::Relaxed) {
                tracing::info!("the cluster store is back");
            }
            self.world.send_modify(|world| {
                for error in world.update(documents) {
                    tracing::warn!(%error, folder = self.keys.documents, "ignoring a key");
                }
            });
        };
        loop {
            let watch = async {
                let error =
                    self.config.store.follow_documents(&self.keys.documents, &mut tell).await;
                if !self.is_away.swap(true, Ordering::Relaxed) {
                    tracing::warn!(%error, "the cluster store is away; running containers keep their networks");
                }
                sleep(RETRY_DELAY).await;
            };
            tokio::select! {
                () = watch => {}
                () = self.rewatch.notified() => {}
            }
        }
    }

    pub(super) async fn apply(&self) {
        let mut worlds = self.world.subscribe();
        let mut frames = Frames::default();
        loop {
            let world = worlds.borrow_and_update().clone();
            if let Some(frame) = frames.next(&world, &self.engine_id)
                && let Err(error) = self.engine.networks().overlays().apply(frame).await
            {
                tracing::error!(%error, "applying the cluster store's networks failed");
                frames = Frames::default();
            }
            // The sender is a field of `self`.
            let _ = worlds.changed().await;
        }
    }
}
