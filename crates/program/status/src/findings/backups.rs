//! Backups whose last success is too old, whatever the cause. `tasks` names the runs that fail or wait.

use std::time::{Duration, SystemTime};

use swarm_base::log::rfc3339;
use swarm_client::objects::{Service, Task, TaskState};
use swarm_task_rules::labels::DataJob;
use swarm_task_rules::labels::backup::STATE_SLOT;

use super::scene::Scene;
use crate::finding::{Finding, Kind, Remedy, listed, quoted};

/// With a short schedule, one run may well take longer than two periods.
const LATE_MAX_MS: i64 = 60_000;

pub(super) fn overdue(scene: &Scene, job: &Service) -> Option<Finding> {
    job.job_status.as_ref()?;
    let observations = scene.lists.observations.as_ref()?;
    let own = observations.backups.iter().filter(|it| it.job_id == job.id.0 && it.overdue_ms > 0);
    let late: Vec<_> =
        own.filter(|it| it.overdue_ms + LATE_MAX_MS < observations.clock_ms).collect();
    let name = &job.spec.name;
    let reason = match late.iter().map(|it| it.succeeded_ms).min()? {
        0 => format!("the job {name} has never succeeded at it"),
        at => {
            let at = SystemTime::UNIX_EPOCH + Duration::from_millis(at.unsigned_abs());
            format!("the job {name} last succeeded at {}", rfc3339(at))
        }
    };
    let slots = listed(
        late.iter().map(|it| if it.slot == STATE_SLOT { "the swarm's state" } else { &it.slot }),
    );
    let finding =
        Finding::new(Kind::BackupOverdue, name, format!("the backup of {slots} is overdue"));
    Some(
        finding
            .critical()
            .because(reason)
            .remedy("to see its runs", format!("docker service ps --no-trunc {}", quoted(name)))
            .update("to run the job now", "--force"),
    )
}

/// Offers a restore to a service that waits for its data, before the offer to start without.
pub(super) fn with_restore(scene: &Scene, mut finding: Finding) -> Finding {
    let restores = |job: &&Service| {
        let labels = job.spec.labels.clone().into_iter().collect();
        matches!(DataJob::read(&labels), Ok(Some(DataJob::Restore(it))) if it.names.contains(&finding.subject.to_lowercase()))
    };
    if finding.kind == Kind::WaitingForData
        && let Some(job) =
            scene.lists.services.iter().filter(|it| it.job_status.is_some()).find(restores)
    {
        let name = quoted(&job.spec.name);
        let remedy = Remedy {
            purpose: "to restore a backup, and see the label that adopts it".to_owned(),
            command: format!(
                "docker service update --force {name} && docker service ps --no-trunc {name}"
            ),
        };
        finding.remedies.splice(0..0, finished_restore(scene, job).into_iter().chain([remedy]));
    }
    finding
}

/// Leads to the copies of the job's last run. The command adopts none, since a copy may be of a slot that still runs.
fn finished_restore(scene: &Scene, job: &Service) -> Option<Remedy> {
    let last_run = job.job_status.as_ref()?.job_iteration.index;
    let has_copy = |task: &&&Task| {
        task.job_iteration.index == last_run
            && task.status.state == TaskState::Complete
            && scene.nodes.get(&*task.node_id.0).is_some_and(|node| !node.is_down())
    };
    let finished_at = scene.tasks(job).iter().filter(has_copy).map(|task| task.updated_at).max()?;
    Some(Remedy {
        purpose: format!(
            "to see the label that adopts the copy restored at {}",
            rfc3339(finished_at.0?)
        ),
        command: format!("docker service ps --no-trunc {}", quoted(&job.spec.name)),
    })
}
