//! Pauses several containers at once for a limited time, so that their volumes can be copied as of one instant.
//!
//! Three things end the pause, each if the one before has failed: this daemon, a watchdog process, and the next daemon.

use std::fs::File;
use std::io;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use swarm_oci::cgroup::Freezer;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Child;
use tokio::time::{Instant, timeout_at};

use super::Engine;
use super::commit::PAUSE_MARK;
use super::lifecycle::pause::{freeze, set_paused};
use crate::container::{Container, Record};

/// Why the containers were not at rest for the whole work.
#[derive(Debug, thiserror::Error)]
pub enum PauseError {
    /// The work has not ended within the limit.
    #[error("the pause has reached its limit")]
    TimedOut,
    /// Somebody has started, stopped or resumed one of them.
    #[error("a container was started, stopped or resumed during the pause")]
    Disturbed,
    /// They can't be paused.
    #[error("can't pause the containers: {0}")]
    Failed(#[from] io::Error),
}

impl Engine {
    /// Runs `work` while none of these containers can write. A container that was paused before stays so.
    ///
    /// # Errors
    /// If one of them may have written meanwhile. At the limit, `work` is dropped.
    pub async fn while_paused_briefly<T: Send + 'static>(
        &self,
        container_ids: &[String],
        limit: Duration,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, PauseError> {
        let mut containers: Vec<_> =
            container_ids.iter().filter_map(|id| self.container(id).ok()).collect();
        // Two pauses must take their locks in the same order.
        containers.sort_by(|a, b| a.id.as_str().cmp(b.id.as_str()));
        containers.dedup_by(|a, b| Arc::ptr_eq(a, b));
        let engine = self.clone();
        // The containers are resumed even if the caller stops waiting.
        let paused = tokio::spawn(async move { engine.run_paused(&containers, limit, work).await });
        paused.await.map_err(io::Error::from)?
    }

    async fn run_paused<T>(
        &self,
        containers: &[Arc<Container>],
        limit: Duration,
        work: impl Future<Output = T>,
    ) -> Result<T, PauseError> {
        // A commit or a stop may take long, so they are awaited before the first container is frozen.
        let mut turns = Vec::new();
        let mut operations = Vec::new();
        for container in containers {
            turns.push(container.copies.pausing.lock().await);
            operations.push(container.begin_operation().await.map_err(|_| PauseError::Disturbed)?);
        }
        let was_running: Vec<_> = containers.iter().map(|it| it.read(Record::is_running)).collect();
        let active: Vec<_> =
            containers.iter().filter(|it| it.read(Record::is_running) && !it.is_paused()).collect();
        let freezers = active.iter().map(|it| self.inner.machine.cgroups.freezer(&it.cgroup));
        let freezers: Vec<_> = freezers
            .collect::<Option<_>>()
            .ok_or_else(|| io::Error::other("the host has no freezer cgroup"))?;

        // The watchdog's time begins later, so it thaws nothing before this deadline.
        let deadline = Instant::now() + limit;
        let mut watchdog = self.start_watchdog(&freezers, limit)?;
        let outcome = timeout_at(deadline, async {
            try_join_all(
                active.iter().zip(&freezers).map(|(it, freezer)| self.pause_marked(it, freezer)),
            )
            .await?;
            // A stop need not wait for the work. It resumes its container, which is noticed below.
            drop(operations);
            let result = work.await;
            let mut states = containers.iter().zip(was_running);
            if states.any(
                |(it, was_running)| {
                    if was_running { !it.is_paused() } else { it.read(Record::is_running) }
                },
            ) {
                return Err(PauseError::Disturbed);
            }
            Ok(result)
        })
        .await;
        let is_late = Instant::now() >= deadline;
        for container in active {
            // The limit may have come while only some processes were frozen.
            let _ = self.inner.leases.end_pause(container);
            self.end_pause(container).await;
        }
        if let Some(mut input) = watchdog.stdin.take() {
            let _ = input.write_all(&[0]).await;
        }
        outcome.ok().filter(|_| !is_late).ok_or(PauseError::TimedOut)?
    }

    fn start_watchdog(&self, freezers: &[Freezer], limit: Duration) -> io::Result<Child> {
        self.inner.machine.spawn_applet("thaw", |command| {
            command
                .arg((limit.as_millis() + 1).to_string())
                .arg(self.inner.leases.file())
                .args(freezers.iter().map(Freezer::directory))
                .process_group(0)
                .stdin(Stdio::piped())
                .stderr(Stdio::null())
        })
    }

    async fn pause_marked(
        &self,
        container: &Arc<Container>,
        freezer: &Freezer,
    ) -> Result<(), PauseError> {
        let _freezing = container.freezing.lock().await;
        let marked = File::create(container.bundle.join(PAUSE_MARK));
        let frozen = match marked.and_then(|_| self.inner.leases.begin_pause(container)) {
            Ok(()) => freeze(freezer).await,
            Err(error) => Err(error),
        };
        match frozen {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(PauseError::Disturbed);
            }
            frozen => frozen?,
        }
        set_paused(container, true);
        container.publish(&self.inner.events, "pause", &[]);
        Ok(())
    }
}
