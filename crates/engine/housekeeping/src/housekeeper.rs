//! [`Housekeeper`]: measures the disk, and starts clean-ups and reports.

use std::sync::Arc;
use std::time::{Duration, Instant};

use swarm_blocking::aside;
use swarm_engine::Engine;
use swarm_files::footprint::Footprint;
use swarm_files::space::Space;
use swarm_proto::v1::DiskReport;
use swarm_proto::v1::disk_report::Level;
use tokio::sync::{mpsc, watch};

use crate::cleanup::{BuildCache, Cleanup, Expendable};
use crate::forecast::{Forecast, LastingUse};
use crate::level::level;
use crate::reporter::{self, Condition};

/// The disk is measured before a fast writer could fill it, within these limits.
const WRITE_BYTES_PER_SECOND: u64 = 1 << 30;
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_secs(5);
/// The pause after a clean-up that has not reached its goal, unless the disk gets fuller.
const CLEANUP_PAUSE: Duration = Duration::from_secs(10);
/// A writer waits this long for room, and then tries its luck.
const WRITER_WAIT_MAX: Duration = Duration::from_secs(60);

/// What the node's agent shares with the work on its disk. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Housekeeper {
    expendable: watch::Sender<Expendable>,
    report: watch::Sender<Option<DiskReport>>,
}

/// A writer's wait for room, which ends when this is dropped.
struct Request {
    wanted: Footprint,
    _writer: std::sync::mpsc::Sender<()>,
}

impl Housekeeper {
    /// Sets the images that the node may remove. No other image is removed.
    pub fn set_expendable(&self, images: Expendable) {
        self.expendable.send_if_modified(|old| std::mem::replace(old, images) != *old);
    }

    /// The report for the managers; `None` while the disk has room.
    pub fn reports(&self) -> watch::Receiver<Option<DiskReport>> {
        self.report.subscribe()
    }

    /// Looks after an engine's disk until the future is dropped.
    pub async fn run(self, engine: Engine, cache: Arc<dyn BuildCache>, threshold_percent: u8) {
        let (sender, requests) = mpsc::unbounded_channel();
        engine.images().room().reclaim_with(move |wanted| {
            let (writer, done) = std::sync::mpsc::channel();
            if sender.send(Request { wanted, _writer: writer }).is_ok() {
                let _ = aside(|| done.recv_timeout(WRITER_WAIT_MAX));
            }
        });
        let expendable = self.expendable.subscribe();
        let cleanup =
            Cleanup { engine, cache, expendable, threshold_percent: threshold_percent.into() };
        let (condition, conditions) = watch::channel(Condition::default());
        tokio::join!(
            watch_disk(&cleanup, requests, condition),
            limit_builds(&cleanup),
            reporter::run(&cleanup.engine, conditions, &self.report),
        );
    }
}

async fn watch_disk(
    cleanup: &Cleanup,
    mut requests: mpsc::UnboundedReceiver<Request>,
    condition: watch::Sender<Condition>,
) {
    let mut bytes = Forecast::new();
    let mut inodes = Forecast::new();
    let mut lasting_inodes = LastingUse::default();
    let mut image_changes = cleanup.engine.images().changes();
    let mut fetched_bytes = cleanup.engine.images().fetched_bytes();
    let mut last_cleanup: Option<(Instant, u64)> = None;
    loop {
        let mut space = cleanup.space();
        let percent = space.used_percent();
        let is_due =
            last_cleanup.is_none_or(|(at, left)| percent > left || at.elapsed() >= CLEANUP_PAUSE);
        if is_due && (percent >= cleanup.threshold_percent || space.is_full()) {
            cleanup.run(Footprint::default()).await;
            space = cleanup.space();
            last_cleanup = Some((Instant::now(), space.used_percent()));
        }
        if image_changes.borrow_and_update().has_changed() {
            fetched_bytes = cleanup.engine.images().fetched_bytes();
        }
        // Fetched images don't fill the disk, since the clean-up removes the old ones.
        let lasting_bytes = space.used_bytes.saturating_sub(fetched_bytes);
        let by_bytes = bytes.observe(Instant::now(), lasting_bytes, space.free_bytes);
        let by_inodes = inodes.observe(
            Instant::now(),
            lasting_inodes.of(space.used_inodes, fetched_bytes),
            space.free_inodes,
        );
        let time_left = by_bytes.into_iter().chain(by_inodes).min();
        let level = level(space, time_left.is_some(), condition.borrow().level);
        let lacks_inodes =
            if level == Level::Filling { time_left != by_bytes } else { space.lacks_inodes() };
        condition.send_replace(Condition { level, space, lacks_inodes, time_left });
        tokio::select! {
            Some(request) = requests.recv() => {
                cleanup.run(request.wanted).await;
                drop(request);
            }
            () = tokio::time::sleep(interval(space)) => {}
        }
    }
}

fn interval(space: Space) -> Duration {
    Duration::from_secs(space.free_bytes / WRITE_BYTES_PER_SECOND).clamp(INTERVAL_MIN, INTERVAL_MAX)
}

async fn limit_builds(cleanup: &Cleanup) {
    let mut expendable = cleanup.expendable.clone();
    loop {
        let has_more = cleanup.remove_surplus_builds().await;
        tokio::select! {
            // The sender outlives this future.
            _ = expendable.changed() => {}
            () = tokio::time::sleep(CLEANUP_PAUSE), if has_more => {}
        }
    }
}
