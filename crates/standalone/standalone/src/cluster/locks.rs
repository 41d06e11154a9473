//! Keeps users and the watchdog from changing the copies of one container at the same time. Otherwise a command could
//! go to a copy that is being removed, or miss one that is being created.
//!
//! Users share a lock, so that `docker kill` can cut `docker stop` short. The watchdog never waits for one.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};

use super::Cluster;

/// The watchdog leaves the container alone until this is dropped.
pub(crate) type UserLock = OwnedRwLockReadGuard<()>;

/// The locks in use, by Swarm ID.
#[derive(Debug, Default)]
pub(super) struct Locks(BTreeMap<String, Weak<RwLock<()>>>);

impl Locks {
    fn of(&mut self, swarm_id: &str) -> Arc<RwLock<()>> {
        self.0.get(swarm_id).and_then(Weak::upgrade).unwrap_or_else(|| {
            let lock = Arc::default();
            self.0.retain(|_, other| other.strong_count() > 0);
            self.0.insert(swarm_id.to_owned(), Arc::downgrade(&lock));
            lock
        })
    }
}

impl Cluster {
    /// Waits until the watchdog is done with a container.
    pub(crate) async fn lock_for_user(&self, swarm_id: &str) -> UserLock {
        let lock = self.state.lock().locks.of(swarm_id);
        lock.read_owned().await
    }

    /// Locks a container, unless it is being changed.
    pub(super) fn lock_for_watchdog(&self, swarm_id: &str) -> Option<OwnedRwLockWriteGuard<()>> {
        self.state.lock().locks.of(swarm_id).try_write_owned().ok()
    }
}
