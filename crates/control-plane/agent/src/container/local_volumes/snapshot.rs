//! Copies a slot's volumes as of one instant: in passes while its containers run, and a last one while they are paused.
//!
//! The copy is what a power cut would leave, except that it also has what was not flushed yet.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use swarm_engine::PauseError;
use swarm_engine::volume::VolumeState;
use swarm_files::footprint::Footprint;
use swarm_files::space::Space;
use swarm_files::tree_removal::remove_tree;
use swarm_volume_copy::{Changes, CopyError, Pass, Replica};
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

use super::error::VolumeError;
use super::room::check_room;
use super::{LocalVolumes, Order};
use crate::remarks::Remarks;

/// A pass this short leaves few changes for the last one.
const SHORT_PASS: Duration = Duration::from_millis(200);
const LIVE_PASSES_MAX: usize = 4;
/// An update may stop or start a container during the pause. That seldom happens twice in a row.
const ATTEMPTS_MAX: usize = 3;

/// The volumes of the current copy, by the names under which tasks mount them.
pub(super) type Sources = BTreeMap<String, VolumeState>;

/// The copies in the making. The thread of a cancelled pass keeps them until it has ended.
pub(super) struct Snapshot {
    replicas: BTreeMap<String, Replica>,
    /// Whatever the copies need meanwhile, such as their directory.
    holding: Option<Box<dyn Send + Sync>>,
}

/// What the live passes have found.
pub(super) struct CaughtUp {
    /// Whether the copies differ from what they were before.
    pub(super) changes: Changes,
    /// How long the last one took.
    pub(super) took: Duration,
}

/// Puts a directory for each volume into `target`, and returns how long the containers were paused.
pub(super) async fn take(
    volumes: &LocalVolumes,
    order: &Order,
    target: PathBuf,
    pause_max: Duration,
    remarks: &Remarks,
) -> Result<Duration, VolumeError> {
    remarks.progress(format!("copying the volumes of {}", order.data.slot));
    let begin = {
        let sources = sources(volumes, order)?;
        let volumes = volumes.clone();
        let target = target.clone();
        move || Snapshot::begin(&volumes, &sources, &target)
    };
    let snapshot = Arc::new(spawn_blocking(begin).await??);
    snapshot.catch_up(volumes, order).await?;
    let pause = snapshot.complete(volumes, order, pause_max).await?;
    let deliver = move || {
        snapshot.replicas.iter().try_for_each(|(name, it)| fs::rename(it.data(), target.join(name)))
    };
    spawn_blocking(deliver).await??;
    Ok(pause)
}

impl Snapshot {
    fn begin(
        volumes: &LocalVolumes,
        sources: &Sources,
        target: &Path,
    ) -> Result<Self, VolumeError> {
        // An earlier daemon may have made a copy, and died before it had started the container.
        fs::read_dir(target)?.try_for_each(|entry| remove_tree(entry?.path()))?;
        check_fit(volumes, sources)?;
        let scratch = volumes.store().scratch_directory()?;
        let mut replicas = BTreeMap::new();
        for name in sources.keys() {
            replicas.insert(name.clone(), Replica::create(scratch.path().join(name))?);
        }
        Ok(Self::new(replicas, scratch))
    }

    /// `holding` is dropped when no pass can write to the copies any more.
    pub(super) fn new(
        replicas: BTreeMap<String, Replica>,
        holding: impl Send + Sync + 'static,
    ) -> Self {
        Self { replicas, holding: Some(Box::new(holding)) }
    }

    /// Repeats the pass for as long as that makes it much shorter.
    pub(super) async fn catch_up(
        self: &Arc<Self>,
        volumes: &LocalVolumes,
        order: &Order,
    ) -> Result<CaughtUp, VolumeError> {
        let mut caught_up = CaughtUp { changes: Changes::None, took: Duration::MAX };
        for _ in 0..LIVE_PASSES_MAX {
            let began = Instant::now();
            let changes = self.clone().pass(sources(volumes, order)?, Pass::Live).await?;
            let before = std::mem::replace(&mut caught_up.took, began.elapsed());
            if changes == Changes::None {
                break;
            }
            caught_up.changes = changes;
            if caught_up.took < SHORT_PASS || caught_up.took > before / 2 {
                break;
            }
        }
        Ok(caught_up)
    }

    /// Makes the last pass, and returns how long the containers were paused.
    pub(super) async fn complete(
        self: &Arc<Self>,
        volumes: &LocalVolumes,
        order: &Order,
        pause_max: Duration,
    ) -> Result<Duration, VolumeError> {
        let mut attempts = 1;
        loop {
            match self.last_pass(volumes, order, pause_max).await {
                Err(VolumeError::Pause(PauseError::TimedOut)) => {
                    return Err(VolumeError::PauseTooShort(pause_max));
                }
                Err(
                    VolumeError::Pause(PauseError::Disturbed)
                    | VolumeError::Copy(CopyError::Changed(_)),
                ) if attempts < ATTEMPTS_MAX => attempts += 1,
                pause => return pause,
            }
            self.catch_up(volumes, order).await?;
        }
    }

    async fn last_pass(
        self: &Arc<Self>,
        volumes: &LocalVolumes,
        order: &Order,
        limit: Duration,
    ) -> Result<Duration, VolumeError> {
        // Meanwhile no task of the slot starts, and no handover takes the volumes away.
        let _lock = volumes.lock(order).await;
        let sources_before = sources(volumes, order)?;
        let paused = users(&sources_before);
        let pass = self.clone().pass(sources_before, Pass::Final);
        let timed = async move {
            let began = Instant::now();
            pass.await.map(|_| began.elapsed())
        };
        let pause = volumes.engine.while_paused_briefly(&paused, limit, timed).await??;
        if users(&sources(volumes, order)?).iter().any(|id| !paused.contains(id)) {
            return Err(PauseError::Disturbed.into());
        }
        Ok(pause)
    }

    async fn pass(self: Arc<Self>, sources: Sources, pass: Pass) -> Result<Changes, VolumeError> {
        let cancel = CancellationToken::new();
        let _cancel_on_drop = cancel.clone().drop_guard();
        let mirror = move || {
            let mut changes = Changes::None;
            for (name, replica) in &self.replicas {
                let source = sources.get(name).ok_or_else(|| VolumeError::Removed(name.clone()))?;
                if replica.mirror(&source.data, pass, &|| cancel.is_cancelled())? == Changes::Some {
                    changes = Changes::Some;
                }
            }
            Ok(changes)
        };
        spawn_blocking(mirror).await?
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        // Removing the files blocks.
        let holding = self.holding.take();
        std::thread::spawn(move || drop(holding));
    }
}

/// A move or an adoption may rename the volumes between two passes.
pub(super) fn sources(volumes: &LocalVolumes, order: &Order) -> Result<Sources, VolumeError> {
    let names = volumes.inventory(order).backup_sources()?;
    let states = names.into_iter().map(|(name, present)| match volumes.named(&present) {
        Some(volume) if volume.has_options => Err(VolumeError::HasOptions(name)),
        Some(volume) => Ok((name, volume)),
        None => Err(VolumeError::Removed(name)),
    });
    states.collect()
}

/// The IDs of the containers that have the volumes mounted.
pub(super) fn users(sources: &Sources) -> Vec<String> {
    sources.values().flat_map(|volume| volume.mounted_by.clone()).collect()
}

/// Refuses a copy for which the disk has no room. This blocks.
pub(super) fn check_fit(volumes: &LocalVolumes, sources: &Sources) -> Result<(), VolumeError> {
    let scratch = volumes.store().scratch_directory()?;
    let paths: Vec<_> = sources.values().map(|volume| volume.data.clone()).collect();
    let mut needed = Footprint::measure(&paths, scratch.path().metadata()?.dev(), u64::MAX);
    if Replica::create(scratch.path().join("probe"))?.has_reflinks() {
        needed.bytes = 0;
    }
    check_room(Space::at(scratch.path())?, needed)
}
