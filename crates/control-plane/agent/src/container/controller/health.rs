//! What a container's health check means for its task. The label `swarm.deploy.patient` changes that.

use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::Duration;

use swarm_base::Backoff;
use swarm_base::error::Result;
use swarm_engine::Verdict;
use swarm_task_rules::labels::patient::is_patient;

use super::ContainerController;

/// The first pause between two looks at the output of a failing check. It doubles up to [`LOOK_PAUSE_MAX`], since the
/// managers store each new output, and some checks print the time.
const LOOK_PAUSE_FIRST: Duration = Duration::from_secs(1);
const LOOK_PAUSE_MAX: Duration = Duration::from_secs(30);
/// The output goes into the status's reason and not into this text, because viewers must not see it.
const NOT_HEALTHY_YET: &str = "not healthy yet: its health check fails, and it keeps running";

impl ContainerController {
    /// Waits until the health of a started container decides whether its task may run.
    pub(super) async fn first_verdict(&self) -> Result<Verdict> {
        if self.ignores_health() {
            return Ok(Verdict::Fit);
        }
        if !is_patient(&self.task) || self.was_healthy.load(Ordering::Relaxed) {
            return self.engine.health().wait_healthy(&self.name).await;
        }
        let verdict = tokio::select! {
            verdict = self.engine.health().wait_fit(&self.name) => verdict?,
            never = Box::pin(self.report_failing_check()) => match never {},
        };
        self.was_healthy.store(verdict == Verdict::Fit, Ordering::Relaxed);
        // A readiness check may follow, which has its own text.
        self.remarks.progress("");
        Ok(verdict)
    }

    /// Waits until the container has ended, or must be stopped for its health.
    pub(super) async fn last_verdict(&self) -> Result<Verdict> {
        if self.ignores_health() {
            self.engine.health().wait_ended(&self.name).await
        } else {
            self.engine.health().wait_unhealthy(&self.name).await
        }
    }

    /// A job often inherits the check of a server's image, which it can never pass.
    fn ignores_health(&self) -> bool {
        self.task.job_iteration.is_some() && is_patient(&self.task)
    }

    /// Says what the check prints, from the moment at which another task would have been stopped.
    async fn report_failing_check(&self) -> Infallible {
        let mut pauses = Backoff::new(LOOK_PAUSE_FIRST, LOOK_PAUSE_MAX);
        loop {
            let verdict = self.engine.health().wait_unhealthy(&self.name).await;
            if matches!(verdict, Ok(Verdict::Unhealthy)) {
                self.remarks.progress_of(self.unhealthy_reason().await, NOT_HEALTHY_YET.to_owned());
            }
            tokio::time::sleep(pauses.next_delay()).await;
        }
    }
}
