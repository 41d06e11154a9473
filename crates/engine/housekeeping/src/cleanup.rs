//! Removes what is worth least, until the disk is below the threshold.
//!
//! Other files may keep a disk above the threshold for years. So a little build cache, the last ended task of each
//! service, whose log explains a crash, and the images of the last releases stay until the disk really has no room.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use swarm_base::error::Result;
use swarm_blocking::{aside, blocking};
use swarm_engine::{ContainerStorage, Engine};
use swarm_files::footprint::Footprint;
use swarm_files::space::Space;
use swarm_image::Digest;
use tokio::sync::watch;
use tracing::{debug, info, warn};

use crate::survey;

/// What takes less than this fraction of the disk is small.
const SMALL_DIVISOR: u64 = 100;
/// A container with so many files is not small, and is not measured any further.
const SMALL_INODES_MAX: u64 = 1000;
/// A removal may wait for a plugin or a file server. The engine completes it later.
const REMOVAL_MAX: Duration = Duration::from_secs(10);

/// The builder's cache.
#[swarm_base::boxed]
pub trait BuildCache: Send + Sync {
    /// Removes some of the least recently used entries, but leaves `kept_bytes`. Returns whether it has removed any.
    async fn shrink(&self, kept_bytes: u64) -> Result<bool>;
}

/// The fetched images and surplus builds that no service names, as the leader says.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Expendable {
    /// Nothing names these.
    pub unnamed: BTreeSet<Digest>,
    /// One of a stack's last releases names these.
    pub for_rollbacks: BTreeSet<Digest>,
}

/// Selects one of the sets of [`Expendable`].
type Class = fn(&Expendable) -> &BTreeSet<Digest>;

pub(crate) struct Cleanup {
    pub(crate) engine: Engine,
    pub(crate) cache: Arc<dyn BuildCache>,
    pub(crate) expendable: watch::Receiver<Expendable>,
    pub(crate) threshold_percent: u64,
}

/// When a round of removals ends.
#[derive(Clone, Copy)]
enum Goal {
    /// The disk stays below the threshold with these files. Small things are spared.
    BelowThreshold(Footprint),
    /// These files fit.
    Fit(Footprint),
}

impl Cleanup {
    pub(crate) fn space(&self) -> Space {
        self.engine.images().room().space()
    }

    /// Makes room for files that are about to be written, which may be none.
    pub(crate) async fn run(&self, wanted: Footprint) {
        for goal in [Goal::BelowThreshold(wanted), Goal::Fit(wanted)] {
            self.shrink_cache(goal).await;
            self.remove_ended_tasks(goal).await;
            self.remove_images(goal, |images| &images.unnamed).await;
        }
        self.remove_images(Goal::Fit(wanted), |images| &images.for_rollbacks).await;
    }

    fn is_met(&self, goal: Goal) -> bool {
        match goal {
            Goal::BelowThreshold(wanted) => {
                self.space().with(wanted).used_percent() < self.threshold_percent
            }
            Goal::Fit(wanted) => !self.space().with(wanted).is_full(),
        }
    }

    async fn shrink_cache(&self, goal: Goal) {
        let space = self.space();
        let kept_bytes = match goal {
            Goal::BelowThreshold(_) if !space.lacks_inodes() => space.total_bytes / SMALL_DIVISOR,
            _ => 0,
        };
        while !self.is_met(goal) {
            match self.cache.shrink(kept_bytes).await {
                Ok(true) => info!("removed build cache to make room"),
                Ok(false) => return,
                Err(error) => return warn!(%error, "failed to remove build cache"),
            }
        }
    }

    async fn remove_ended_tasks(&self, goal: Goal) {
        if self.is_met(goal) {
            return;
        }
        let mut ended = self.engine.container_storage();
        ended.retain(|container| container.is_history && !container.is_running);
        for (index, container) in ended.iter().enumerate() {
            if self.is_met(goal) {
                return;
            }
            let is_last = ended[index + 1..].iter().all(|later| later.service != container.service);
            if matches!(goal, Goal::BelowThreshold(_))
                && is_last
                && aside(|| self.is_small(container))
            {
                continue;
            }
            let removal = self.engine.remove(container.id.as_str(), false, true);
            match tokio::time::timeout(REMOVAL_MAX, removal).await {
                Ok(Ok(())) => {
                    info!(container.name, "removed the container of an ended task to make room")
                }
                failure => debug!(
                    container.name,
                    ?failure,
                    "failed to remove the container of an ended task"
                ),
            }
        }
    }

    fn is_small(&self, container: &ContainerStorage) -> bool {
        let mut paths = vec![container.directory.clone(), container.changes.clone()];
        if !container.anonymous_volumes.is_empty() {
            let mut volumes = self.engine.volumes().local().directories();
            paths
                .extend(container.anonymous_volumes.iter().filter_map(|name| volumes.remove(name)));
        }
        let size = Footprint::measure(&paths, survey::device(&self.engine), SMALL_INODES_MAX);
        size.inodes < SMALL_INODES_MAX && size.bytes < self.space().total_bytes / SMALL_DIVISOR
    }

    async fn remove_images(&self, goal: Goal, class: Class) {
        let ids = class(&self.expendable.borrow()).clone();
        let mut images: Vec<_> =
            ids.iter().filter_map(|id| self.engine.images().resolve(id.as_str()).ok()).collect();
        images.sort_by(|one, other| one.file.created.cmp(&other.file.created));
        for image in images {
            if self.is_met(goal) {
                return;
            }
            self.remove_image(&image.id, class).await;
        }
    }

    /// Removes the builds that `keep-builds` does not keep, however much room there is. Returns whether any are left,
    /// which containers still use.
    pub(crate) async fn remove_surplus_builds(&self) -> bool {
        let fetched = self.engine.images().fetched();
        let builds: Vec<_> =
            self.expendable.borrow().unnamed.difference(&fetched).cloned().collect();
        let mut has_more = false;
        for id in builds {
            has_more |= !self.remove_image(&id, |images| &images.unnamed).await;
        }
        has_more
    }

    /// Returns whether the image was removed.
    async fn remove_image(&self, id: &Digest, class: Class) -> bool {
        // A service may have named it during the earlier removals.
        if !class(&self.expendable.borrow()).contains(id) {
            return false;
        }
        let engine = self.engine.clone();
        let tags =
            engine.images().inspect(id.as_str(), None).ok().and_then(|image| image.repo_tags);
        let tags = tags.unwrap_or_default().join(",");
        let own = id.clone();
        let removed = blocking(move || {
            engine.images().remove_expendable(&own, &|id| engine.image_users_and_tasks(id))
        })
        .await;
        match &removed {
            Ok(true) => {
                info!(image.id = %id, tags, "removed a fetched image or an old build that no service names")
            }
            Ok(false) => {}
            Err(error) => {
                warn!(image.id = %id, %error, "failed to remove an image that no service names")
            }
        }
        removed.unwrap_or(false)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use swarm_engine::EngineConfig;
    use swarm_image::ImportOptions;

    use super::*;

    struct NoCache;

    #[swarm_base::boxed]
    impl BuildCache for NoCache {
        async fn shrink(&self, _kept_bytes: u64) -> Result<bool> {
            Ok(false)
        }
    }

    async fn fetch(engine: &Engine, message: &str) -> BTreeSet<Digest> {
        let options = ImportOptions { message: Some(message.to_owned()), ..Default::default() };
        let store = engine.images().clone().for_swarm();
        let image = store.import(Cursor::new([0_u8; 1024]), options).await.expect("an import");
        [image.id.clone()].into()
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_image_of_a_release_goes_only_if_a_write_would_fill_the_disk() {
        if !swarm_testkit::require_root() {
            return;
        }
        let directory = tempfile::tempdir().expect("a directory");
        let root = directory.path();
        let config = EngineConfig::new(root.join("data"), root.join("exec"), "/bin/false".into());
        let engine = Engine::open(config, None).await.expect("an engine");
        let unnamed = fetch(&engine, "old").await;
        let released = fetch(&engine, "released").await;
        engine.images().keep(&released).expect("kept");
        let (_leader, expendable) =
            watch::channel(Expendable { unnamed, for_rollbacks: released.clone() });
        let cleanup =
            Cleanup { engine, cache: Arc::new(NoCache), expendable, threshold_percent: 0 };

        cleanup.run(Footprint::default()).await;
        assert_eq!(cleanup.engine.images().fetched(), released);
        cleanup.run(Footprint { bytes: u64::MAX, inodes: 0 }).await;
        assert!(cleanup.engine.images().fetched().is_empty());
    }
}
