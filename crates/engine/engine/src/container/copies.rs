//! The copies into and out of a container that are in progress.
//!
//! They keep its root and its volumes mounted, so that a container can stop and start during a copy and its layer is
//! never part of two overlays. Only a removal ends them.

use std::time::Duration;

use swarm_blocking::user_path::ANSWER_MAX;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::Container;

/// How long a removal waits for copies. A container with `--rm` may end because of a file that it has just been given,
/// and that copy should succeed.
const REMOVAL_GRACE: Duration = Duration::from_secs(2);

/// How long a client waits for the end of a pause that a copy has begun. That is longer than any such pause by default.
const PAUSE_WAIT_MAX: Duration = Duration::from_secs(15);

/// The copies of one container.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    active: TaskTracker,
    /// Tells the copies to give up.
    pub(crate) removal: CancellationToken,
    /// Held by a commit that pauses the container, so that it does not end the pause of another one.
    pub(crate) pausing: tokio::sync::Mutex<()>,
}

impl Container {
    /// Whether it is paused, and not just for a copy.
    pub(crate) fn stays_paused(&self) -> bool {
        self.copies.pausing.try_lock().is_ok_and(|_turn| self.is_paused())
    }

    /// Whether it is paused after a short wait for a copy. A standby pauses it at every interval, and no user's command
    /// should fail because of that.
    pub(crate) async fn is_paused_after_copy(&self) -> bool {
        if !self.is_paused() {
            return false;
        }
        let _turn = tokio::time::timeout(PAUSE_WAIT_MAX, self.copies.pausing.lock()).await;
        self.is_paused()
    }
}

impl Copies {
    /// Counts a copy until the token is dropped. The caller holds the container's operation lock.
    pub(crate) fn begin(&self) -> TaskTrackerToken {
        self.active.token()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.active.is_empty()
    }

    /// Ends all copies, and waits until none of them touches the container's files. A copy that waits for a lost file
    /// server is left behind.
    pub(crate) async fn end(&self) {
        self.active.close();
        let _ = tokio::time::timeout(REMOVAL_GRACE, self.active.wait()).await;
        self.removal.cancel();
        let _ = tokio::time::timeout(ANSWER_MAX, self.active.wait()).await;
    }
}
