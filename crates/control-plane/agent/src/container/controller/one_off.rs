//! Ties the task of `swarm run` to its client.

use std::time::Duration;

use swarm_task_rules::one_off::{ABSENCE_MAX, is_attached};
use tokio::time::{Instant, sleep, timeout};

use super::ContainerController;
use crate::controller::{Controller as _, ControllerError, Progress};

/// A user waits for the start, so the client's arrival must be noticed soon.
const ARRIVAL_INTERVAL: Duration = Duration::from_millis(20);
const PRESENCE_INTERVAL: Duration = Duration::from_secs(1);

impl ContainerController {
    /// Holds the start back until the client is there, since the client would miss the first output.
    pub(super) async fn await_client(&self) -> Result<(), ControllerError> {
        // An earlier daemon may have started the container.
        if !is_attached(&self.task) || self.has_started().await {
            return Ok(());
        }
        let arrival = async {
            while !self.engine.is_attended(&self.name) {
                sleep(ARRIVAL_INTERVAL).await;
            }
        };
        let arrived = timeout(ABSENCE_MAX, arrival).await;
        arrived.map_err(|_| ControllerError::fatal("no client has attached to the task".to_owned()))
    }

    /// Watches a running task, and stops a one-off whose client has left.
    pub(super) async fn watch_attended(&self) -> Result<Progress, ControllerError> {
        if !is_attached(&self.task) {
            return self.watch(false).await;
        }
        tokio::select! {
            progress = Box::pin(self.watch(false)) => return progress,
            () = self.departure() => {}
        }
        self.shutdown().await?;
        Err(ControllerError::fatal("the task was stopped, since its client has left".to_owned()))
    }

    async fn departure(&self) {
        let mut seen = Instant::now();
        while seen.elapsed() < ABSENCE_MAX {
            sleep(PRESENCE_INTERVAL).await;
            if self.engine.is_attended(&self.name) {
                seen = Instant::now();
            }
        }
    }
}
