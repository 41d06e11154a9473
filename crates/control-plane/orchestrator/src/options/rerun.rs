//! `swarm.rerun`: which updates run a job again.

use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::{Service, ServiceSpec, TaskState};
use swarm_store::Tables;
use swarm_task_rules::labels::DataJob;
use swarm_task_rules::labels::backup::RESTORE;
use swarm_task_rules::labels::features::rerun::RERUN;

use super::label::{Labels, OptionError};
use super::value::{refused, value};
use crate::dirty::runs_spec;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rerun {
    /// As in Docker.
    Always,
    OnChange,
}

/// Whether a job's last run stands for the updated job too, since it ran the same tasks and has not failed.
pub fn keeps_run(tables: &Tables, job: &Service, new: &ServiceSpec) -> bool {
    let option = new.annotations.as_ref().and_then(|it| read(new, &it.labels).ok());
    let iteration = job.job_status.as_ref().and_then(|status| status.job_iteration);
    // The stored specification may have a secret's new data already, so only the tasks show what has run.
    let run = || tables.tasks_by_service(&job.id).filter(|task| task.job_iteration == iteration);
    option == Some(Rerun::OnChange)
        && job.spec.as_ref().is_some_and(|old| has_same_tasks(old, new))
        && run().all(|task| runs_spec(new, task))
        && run().any(|task| matches!(task.state(), TaskState::Running | TaskState::Complete))
}

fn has_same_tasks(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let job = DataJob::of(new.annotations.as_ref());
    // The slots of its target decide how many tasks such a job has.
    let has_target = job.as_ref().is_some_and(|job| job.target().is_some());
    let was_idle = matches!(old.mode, Some(Mode::ReplicatedJob(it)) if it.total_completions == 0);
    job == DataJob::of(old.annotations.as_ref())
        && ((has_target && !was_idle) || old.mode == new.mode)
}

pub(super) fn check(spec: &ServiceSpec, labels: &Labels) -> Result<(), OptionError> {
    read(spec, labels).map(drop)
}

fn read(spec: &ServiceSpec, labels: &Labels) -> Result<Rerun, OptionError> {
    let rerun = value(labels, RERUN, "expected \"always\" or \"on-change\"", |text| match text {
        "always" => Some(Rerun::Always),
        "on-change" => Some(Rerun::OnChange),
        _ => None,
    })?;
    if rerun == Some(Rerun::OnChange)
        && !matches!(spec.mode, Some(Mode::ReplicatedJob(_) | Mode::GlobalJob(_)))
    {
        return Err(refused(RERUN, "on-change", "only jobs run again"));
    }
    // Otherwise each deployment of a stack would restore again.
    let default = if labels.contains_key(RESTORE) { Rerun::OnChange } else { Rerun::Always };
    Ok(rerun.unwrap_or(default))
}
