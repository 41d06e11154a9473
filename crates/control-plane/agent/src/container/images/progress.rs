//! What `docker service ps` shows while a task waits for its image.

use std::collections::BTreeMap;

use swarm_image::Message;
use tokio::sync::{mpsc, watch};

const MEGABYTE: u64 = 1_000_000;

/// The text of one fetch.
#[derive(Clone)]
pub(super) struct Shown(pub(super) watch::Sender<String>);

impl Shown {
    pub(super) fn text(&self, text: String) {
        if *self.0.borrow() != text {
            self.0.send_replace(text);
        }
    }

    pub(super) fn bytes(&self, done: u64, total: u64, source: &str) {
        let total = total.div_ceil(MEGABYTE);
        self.text(format!("fetching {} of {total} MB from {source}", done / MEGABYTE));
    }

    /// Adds up the lines of a pull until it ends. The total grows as the downloads of layers begin.
    pub(super) async fn pull(&self, mut lines: mpsc::Receiver<Message>, registry: &str) {
        self.text(format!("fetching the image from {registry}"));
        let mut layers: BTreeMap<String, (u64, u64)> = BTreeMap::new();
        while let Some(line) = lines.recv().await {
            let Some(id) = line.id else { continue };
            let detail = line.progress_detail.unwrap_or_default();
            let number = |value: Option<i64>| value.unwrap_or_default().unsigned_abs();
            match line.status.as_deref() {
                Some("Downloading") => {
                    layers.insert(id, (number(detail.current), number(detail.total)));
                }
                Some("Download complete") => {
                    layers.entry(id).and_modify(|(done, total)| *done = *total);
                }
                _ => continue,
            }
            let (done, total) = layers.values().fold((0_u64, 0_u64), |sum, layer| {
                (sum.0.saturating_add(layer.0), sum.1.saturating_add(layer.1))
            });
            if total > 0 {
                self.bytes(done, total, registry);
            }
        }
    }
}
