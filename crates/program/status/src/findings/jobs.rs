//! Scheduled jobs that have missed a run. `tasks` names the runs that fail.

use std::time::Duration;

use swarm_base::log::rfc3339;
use swarm_client::objects::Service;

use super::scene::Scene;
use crate::finding::{Finding, Kind};

/// The leader starts a run within seconds.
const LATE_MAX: Duration = Duration::from_secs(60);

pub(super) fn overdue(scene: &Scene, service: &Service) -> Option<Finding> {
    let job = service.job_status.as_ref()?;
    let is_late = scene.now.since(job.next_tick) > LATE_MAX;
    if !is_late && job.last_skipped_tick <= job.last_execution {
        return None;
    }
    let missed = rfc3339(if is_late { job.next_tick.0? } else { job.last_skipped_tick.0? });
    let name = &service.spec.name;
    let finding = Finding::new(
        Kind::JobOverdue,
        name,
        format!("the scheduled job {name} has missed its run of {missed}"),
    );
    let unfinished: Vec<_> =
        scene.tasks(service).iter().copied().filter(|task| task.is_wanted()).collect();
    let is_retried = scene
        .tasks(service)
        .iter()
        .any(|task| task.job_iteration.index == job.job_iteration.index && task.has_failed());
    Some(if is_late {
        finding
            .because("the leader starts no runs, as a Docker Engine never does")
            .update("to run the job now", "--force")
    } else if unfinished.is_empty() {
        finding
            .because(
                "the run before it had not ended, or the swarm had no leader until the deadline",
            )
            .update("to run the job now", "--force")
    } else if is_retried {
        finding.because("an earlier run has failed, and its retries have not ended").update(
            "to stop the retries when the next run is due",
            "--label-add swarm.cron.concurrency=replace",
        )
    } else {
        finding
            .because(format!("an earlier run{} has not ended", scene.places(&unfinished)))
            .update(
                "if that run hangs, to let each run stop the one before it",
                "--label-add swarm.cron.concurrency=replace",
            )
    })
}
