//! `docker pause` and `docker unpause`.
//!
//! Only the kernel knows for certain whether a container is paused, so the record on disk does not say, and a new daemon
//! asks the kernel. The end of a lease freezes a container too, so `volume_leases` has the last word on a thaw.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use swarm_base::error::{Error, Result, io as io_error};
use swarm_blocking::to_completion;
use swarm_oci::cgroup::Freezer;

use crate::container::{Container, Record};
use crate::engine::Engine;
use crate::exec::require_running;

/// How often to check whether all processes are frozen.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// About ten seconds. A process that waits for a lost file server never freezes.
const POLLS_MAX: u32 = 4000;

impl Engine {
    /// Freezes all processes of a running container. A container that is paused already is a conflict.
    pub async fn pause(&self, reference: &str) -> Result<()> {
        let engine = self.clone();
        let reference = reference.to_owned();
        to_completion(async move { engine.run_pause(&reference).await }).await
    }

    async fn run_pause(&self, reference: &str) -> Result<()> {
        let container = self.container(reference)?;
        let _operation = container.begin_operation().await?;
        let _freezing = container.freezing.lock().await;
        require_running(&container)?;
        let id = &container.id;
        if container.is_paused() {
            return Err(Error::conflict(format!("Container {id} is already paused")));
        }
        let failed = format!("cannot pause container {id}");
        let freezer = self.inner.machine.cgroups.freezer(&container.cgroup);
        let freezer = freezer
            .ok_or_else(|| Error::system(format!("{failed}: the host has no freezer cgroup")))?;
        self.inner.leases.begin_pause(&container).map_err(io_error(&failed))?;
        if let Err(error) = freeze(&freezer).await {
            // Some processes may be frozen already.
            let _ = self.inner.leases.end_pause(&container);
            return Err(io_error(failed)(error));
        }
        set_paused(&container, true);
        container.publish(&self.inner.events, "pause", &[]);
        Ok(())
    }

    /// Lets the processes of a paused container continue.
    pub async fn unpause(&self, reference: &str) -> Result<()> {
        let engine = self.clone();
        let reference = reference.to_owned();
        to_completion(async move { engine.run_unpause(&reference).await }).await
    }

    async fn run_unpause(&self, reference: &str) -> Result<()> {
        let container = self.container(reference)?;
        if self.resume(&container).await? {
            Ok(())
        } else {
            Err(Error::system(format!("Container {} is not paused", container.id)))
        }
    }

    /// Ends a pause; returns whether there was one. A container whose lease has ended stays frozen.
    pub(crate) async fn resume(&self, container: &Arc<Container>) -> Result<bool> {
        let _freezing = container.freezing.lock().await;
        if !container.is_paused() {
            return Ok(false);
        }
        // A renewal that comes in between must not take the container for paused.
        set_paused(container, false);
        if let Err(error) = self.inner.leases.end_pause(container) {
            set_paused(container, true);
            return Err(io_error(format!("Cannot unpause container {}", container.id))(error));
        }
        container.publish(&self.inner.events, "unpause", &[]);
        Ok(true)
    }

    /// Finds out whether a container of the previous daemon is paused.
    pub(super) fn adopt_pause(&self, container: &Arc<Container>) {
        if self.inner.leases.adopt_pause(container) {
            set_paused(container, true);
        }
    }
}

/// Waits until all processes are frozen.
pub(in crate::engine) async fn freeze(freezer: &Freezer) -> io::Result<()> {
    for _ in 0..POLLS_MAX {
        if freezer.try_freeze()? {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(io::Error::new(io::ErrorKind::TimedOut, "a process does not freeze"))
}

pub(in crate::engine) fn set_paused(container: &Arc<Container>, paused: bool) {
    container.update_and_save_if(false, |record: &mut Record| {
        record.state.paused = paused;
        false
    });
}
