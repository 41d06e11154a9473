//! Waits for a container (`docker wait`), based on its record and never on events.

use std::sync::Arc;

use bollard_stubs::models::{ContainerWaitExitError, ContainerWaitResponse};
use swarm_base::error::Result;

use crate::container::progress::Progress;
use crate::engine::Engine;

/// The condition to wait for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum WaitCondition {
    /// It does not run, or its run ends, whether or not a restart policy starts it again. Holds at once if it never
    /// ran.
    #[default]
    NotRunning,
    /// It does not run and is not being restarted.
    Ended,
    /// It ends once more.
    NextExit,
    /// It has been removed.
    Removed,
}

impl WaitCondition {
    /// Whether the condition holds for a waiter that began when the container had ended `seen` times.
    fn holds(self, progress: &Progress, seen: u64) -> bool {
        match self {
            Self::NotRunning => progress.has_ended() || progress.exits > seen,
            Self::Ended => progress.has_ended() && !progress.is_restarted(),
            Self::NextExit => progress.removed || progress.exits > seen,
            Self::Removed => progress.removed,
        }
    }
}

impl Engine {
    /// Like [`wait`](Self::wait), for a client of the API. The container counts as attended meanwhile.
    pub async fn attend(
        &self,
        reference: &str,
        condition: WaitCondition,
    ) -> Result<ContainerWaitResponse> {
        let _presence = self.container(reference)?.attendance.clone();
        self.wait(reference, condition).await
    }

    /// Whether a client waits for the container.
    pub fn is_attended(&self, reference: &str) -> bool {
        self.container(reference).is_ok_and(|it| Arc::strong_count(&it.attendance) > 1)
    }

    /// Waits until `condition` holds, and returns the exit code.
    pub async fn wait(
        &self,
        reference: &str,
        condition: WaitCondition,
    ) -> Result<ContainerWaitResponse> {
        let container = self.container(reference)?;
        let mut progress = container.progress.subscribe();
        drop(container);
        let seen = progress.borrow().exits;
        let reached = progress.wait_for(|now| condition.holds(now, seen)).await;
        let reached = reached.map(|reached| reached.clone());

        // The container is no longer in memory, so it was removed.
        let Progress { exit_code, error, removed, .. } =
            reached.unwrap_or_else(|_| progress.borrow().clone());
        // As in Docker, a removed container reports no error, even if its start failed.
        let error = (!removed && !error.is_empty())
            .then_some(ContainerWaitExitError { message: Some(error) });
        Ok(ContainerWaitResponse { status_code: i64::from(exit_code), error })
    }
}
