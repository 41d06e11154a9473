//! Stops containers gracefully and restarts them (`docker stop`, `docker restart`).

use std::sync::Arc;
use std::time::Duration;

use swarm_base::ErrorClass;
use swarm_base::error::{Error, Result};
use swarm_blocking::to_completion;

use crate::container::stopping::{stop_settings, timeout};
use crate::container::{Container, Record, Status, signal};
use crate::engine::Engine;
use crate::shim_client::is_silence;

/// How long a killed container may take to end. The kernel may be busy freeing its memory.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a stop waits for the removal that `--rm` asks for. A container with many files takes longer.
const AUTO_REMOVAL_TIMEOUT: Duration = Duration::from_secs(10);

/// How to stop a container. An option that is absent defaults to the container's own setting.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StopOptions {
    /// The signal, by name or number.
    pub signal: Option<String>,
    /// Seconds until the container is killed; a negative number means never.
    pub timeout_seconds: Option<i64>,
}

impl StopOptions {
    /// The container's own signal with this timeout.
    pub fn within(timeout_seconds: Option<i64>) -> Self {
        Self { signal: None, timeout_seconds }
    }

    fn signal(&self) -> Result<Option<i32>> {
        self.signal.as_deref().filter(|name| !name.is_empty()).map(signal::parse).transpose()
    }

    fn check(&self) -> Result<()> {
        self.signal().map(drop)
    }
}

/// Marks a container as being restarted by a user, until it is dropped.
struct Restart<'a>(&'a Container);

impl<'a> Restart<'a> {
    fn of(container: &'a Container) -> Self {
        container.progress.send_modify(|progress| progress.restarts_in_progress += 1);
        Self(container)
    }
}

impl Drop for Restart<'_> {
    fn drop(&mut self) {
        self.0.progress.send_modify(|progress| progress.restarts_in_progress -= 1);
    }
}

/// Waits until a container with `--rm` that has just ended is gone, so that its name is free.
pub(super) async fn await_auto_removal(container: &Container) {
    if container.read(|record| record.host.auto_remove == Some(true)) {
        let mut progress = container.progress.subscribe();
        let settled = progress.wait_for(|p| p.removed || p.running || p.is_restarted());
        let _ = tokio::time::timeout(AUTO_REMOVAL_TIMEOUT, settled).await;
    }
}

impl Engine {
    /// Asks a container to stop, and kills it after its grace period. Returns [`ErrorClass::NotModified`] if it does
    /// not run.
    #[swarm_base::boxed]
    pub async fn stop(&self, reference: &str, options: &StopOptions) -> Result<()> {
        let engine = self.clone();
        let reference = reference.to_owned();
        let options = options.clone();
        to_completion(async move { engine.run_stop(&reference, &options).await }).await
    }

    async fn run_stop(&self, reference: &str, options: &StopOptions) -> Result<()> {
        let container = self.container(reference)?;
        options.check()?;
        container.interruption.notify_waiters();
        if !container.read(Record::is_running) {
            // A start that is in progress would otherwise outlast the stop.
            drop(container.begin_operation().await?);
        }
        container.update_or_retry(true, |record| record.manually_stopped = true);
        if container.read(|record| record.state.status == Status::Restarting) {
            self.cancel_restart(&container);
            return Ok(());
        }
        if !container.read(Record::is_running) {
            let message = format!("container {} is not running", container.id);
            return Err(Error::new(ErrorClass::NotModified, message));
        }
        self.stop_running(&container, options).await?;
        container.publish(&self.inner.events, "stop", &[]);
        await_auto_removal(&container).await;
        Ok(())
    }

    /// Stops the container if it runs, then starts it. For a task this counts as the same run.
    #[swarm_base::boxed]
    pub async fn restart(&self, reference: &str, options: &StopOptions) -> Result<()> {
        let engine = self.clone();
        let reference = reference.to_owned();
        let options = options.clone();
        to_completion(async move { engine.run_restart(&reference, &options).await }).await
    }

    async fn run_restart(&self, reference: &str, options: &StopOptions) -> Result<()> {
        let container = self.container(reference)?;
        options.check()?;
        let files = self.inner.mounts.read_memory_files(&container).await?;
        let _restart = Restart::of(&container);
        if container.read(Record::is_running) {
            container.update_or_retry(false, |record| record.manually_stopped = true);
            self.stop_running(&container, options).await?;
            container.publish(&self.inner.events, "stop", &[]);
        }
        match self.start_with(container.id.as_str(), files).await {
            // A restart policy has already started it.
            Err(error) if error.class() == ErrorClass::NotModified => {}
            other => other?,
        }
        container.publish(&self.inner.events, "restart", &[]);
        Ok(())
    }

    pub(crate) async fn stop_running(
        &self,
        container: &Arc<Container>,
        options: &StopOptions,
    ) -> Result<()> {
        let own = container.read(|record| stop_settings(record, &self.current_config()));
        self.signal(container, options.signal()?.unwrap_or(own.signal)).await;
        let grace = options.timeout_seconds.map_or(own.timeout, timeout);
        if self.ended_within(container, grace).await {
            return Ok(());
        }
        self.kill_running(container).await
    }

    /// Kills a running container and waits until it has ended.
    pub(crate) async fn kill_running(&self, container: &Arc<Container>) -> Result<()> {
        if self.signal(container, libc::SIGKILL).await
            && self.ended_within(container, Some(KILL_TIMEOUT)).await
        {
            return Ok(());
        }
        self.kill_without_shim(container).await
    }

    /// Kills a container whose shim may be stuck. If the shim does not report the end, kills the shim too.
    pub(super) async fn kill_without_shim(&self, container: &Container) -> Result<()> {
        self.inner.machine.cgroups.kill(&container.cgroup);
        if let Some(shim) = container.shim()
            && shim.status().await.is_err_and(|error| is_silence(&error))
        {
            shim.abandon();
        }
        if self.ended_within(container, Some(KILL_TIMEOUT)).await {
            return Ok(());
        }
        let message =
            format!("tried to kill container, but did not receive an exit event: {}", container.id);
        Err(Error::system(message))
    }

    /// Sends a signal to a container, which may have just ended. Returns false if its shim is stuck.
    async fn signal(&self, container: &Arc<Container>, number: i32) -> bool {
        let Some(shim) = container.shim() else { return true };
        // Without a lease it must not run, not even to stop.
        let number = if self.kill_if_barred(container) { libc::SIGKILL } else { number };
        let sent = shim.kill(number).await;
        container.publish(&self.inner.events, "kill", &[("signal", number.to_string())]);
        // A frozen process does not handle signals. If this fails, the container does not end, which is reported.
        let _ = self.resume(container).await;
        !sent.is_err_and(|error| is_silence(&error))
    }

    async fn ended_within(&self, container: &Container, timeout: Option<Duration>) -> bool {
        let mut progress = container.progress.subscribe();
        let ended = progress.wait_for(|p| !p.running || p.removed);
        match timeout {
            None => ended.await.is_ok(),
            Some(timeout) => tokio::time::timeout(timeout, ended).await.is_ok(),
        }
    }
}
