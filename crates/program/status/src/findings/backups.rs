//! Backups whose last success is too old, whatever the cause. `tasks` names the runs that fail or wait.

use std::time::{Duration, SystemTime};

use swarm_base::log::rfc3339;
use swarm_client::objects::Service;
use swarm_task_rules::labels::backup::STATE_SLOT;

use super::scene::Scene;
use crate::finding::{Finding, Kind, listed, quoted};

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
