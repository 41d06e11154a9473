//! Leases on volumes: no container that mounts a leased volume runs after the lease has ended, with or without a daemon.
//!
//! Leases last beyond a restart of the daemon, but not beyond a reboot.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use swarm_base::error::Result;
use swarm_blocking::to_completion;
use swarm_shim::leases::LeaseEnd;

use super::Engine;
use crate::container::{Container, Record};

impl Engine {
    /// Creates or replaces the lease `key`. At its end, the containers that mount one of the volumes are frozen, and none
    /// starts. A renewal thaws those that are not paused.
    ///
    /// `end` may be the time that is left. A [`LeaseEnd`] from before the request for the lease also allows for a daemon
    /// that was stopped since.
    pub fn set_lease(
        &self,
        key: &str,
        volume_names: Vec<String>,
        end: impl Into<LeaseEnd>,
    ) -> Result<()> {
        self.inner.leases.set(key, volume_names, end.into())
    }

    /// The time that a lease has left: zero if it has ended, and `None` if there is none.
    pub fn lease_left(&self, key: &str) -> Option<Duration> {
        self.inner.leases.left(key)
    }

    /// Removes a lease if it exists, and thaws what it has frozen.
    pub fn clear_lease(&self, key: &str) -> Result<()> {
        self.inner.leases.clear(key)
    }

    /// Ends a lease, and kills the containers on its volumes without letting them run. Restart policies don't start them
    /// again. After a success, nothing runs on the volumes.
    pub async fn kill_leased(&self, key: &str) -> Result<()> {
        let engine = self.clone();
        let key = key.to_owned();
        to_completion(async move {
            let ended = engine.inner.leases.end(&key);
            let tenants = engine.inner.leases.tenants(&key);
            let killed = join_all(tenants.iter().map(|it| engine.kill_tenant(it))).await;
            killed.into_iter().chain([ended]).collect()
        })
        .await
    }

    async fn kill_tenant(&self, container: &Arc<Container>) -> Result<()> {
        container.update_or_retry(true, |record| record.manually_stopped = true);
        self.cancel_restart(container);
        // A start that is in progress may be frozen, or wait for a file server.
        container.interruption.notify_waiters();
        self.kill_if_barred(container);
        drop(container.begin_operation().await?);
        if container.read(Record::is_running) { self.kill_running(container).await } else { Ok(()) }
    }

    /// Kills all processes of a container whose lease has ended. Returns whether it has.
    pub(crate) fn kill_if_barred(&self, container: &Container) -> bool {
        let cgroups = &self.inner.machine.cgroups;
        let is_barred = self.inner.leases.bars(container);
        if is_barred {
            // Otherwise the watchdog might freeze them while they die.
            let _ = cgroups.freezer(&container.cgroup).map(|freezer| freezer.try_freeze());
            cgroups.kill(&container.cgroup);
        }
        is_barred
    }
}
