//! Waits for a container (`docker wait`), based on its record and never on events.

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

impl Engine {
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
        let holds = |p: &Progress| match condition {
            WaitCondition::NotRunning => {
                p.removed || p.exits > seen || (!p.running && !p.restarting)
            }
            WaitCondition::Ended => p.has_ended() && !p.is_restarted(),
            WaitCondition::NextExit => p.removed || p.exits > seen,
            WaitCondition::Removed => p.removed,
        };
        let reached = progress.wait_for(holds).await.map(|reached| reached.clone());
        // The container is no longer in memory, so it was removed.
        let Progress { exit_code, error, removed, .. } =
            reached.unwrap_or_else(|_| progress.borrow().clone());
        // As in Docker, a removed container reports no error, even if its start failed.
        let error = (!removed && !error.is_empty())
            .then_some(ContainerWaitExitError { message: Some(error) });
        Ok(ContainerWaitResponse { status_code: i64::from(exit_code), error })
    }
}
