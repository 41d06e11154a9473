//! Checks the labels of backups and restores against the rest of their service.

use std::path::Path;

use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{ReplicatedJob, ServiceSpec};
use swarm_task_rules::labels::DataJob;
use swarm_task_rules::labels::backup::ADOPT;
use swarm_task_rules::labels::features::cron::EXPRESSION;
use swarm_task_rules::labels::repository::{self, Wish};
use swarm_task_rules::labels::volumes::VOLUMES;

use super::cron;
use super::label::{Labels, OptionError};
use super::value::{refused, value};

/// `docker service ps` shows this much of a task's ID.
const ID_CHARS_MIN: usize = 12;

pub(super) fn check(spec: &ServiceSpec, labels: &Labels) -> Result<(), OptionError> {
    let is_id =
        |id: &str| id.len() >= ID_CHARS_MIN && id.chars().all(|c| c.is_ascii_alphanumeric());
    let problem = "expected the IDs that `docker service ps --no-trunc` shows for a restore job, separated by commas";
    let ids = value(labels, ADOPT, problem, |text| {
        text.split(',').map(str::trim).all(is_id).then_some(())
    })?;
    if ids.is_some() && !labels.contains_key(VOLUMES) {
        return Err(refused(
            ADOPT,
            &labels[ADOPT],
            "it belongs on the service that has the label swarm.volumes",
        ));
    }
    let job = DataJob::read(labels)
        .map_err(|it| refused(it.name, &labels[it.name], &it.problem.to_string()))?;
    let Some(job) = job else { return Ok(()) };
    match conflict(spec, &job) {
        Some(problem) => Err(refused(job.label(), &labels[job.label()], &problem)),
        None => Ok(()),
    }
}

/// Checks how a service asks to be backed up to the repository.
pub(super) fn check_wish(_: &ServiceSpec, labels: &Labels) -> Result<(), OptionError> {
    repository::check_limits(labels)
        .map_err(|it| refused(it.name, &labels[it.name], &it.problem.to_string()))?;
    let Some(Wish::Schedule(schedule)) = Wish::of(labels) else { return Ok(()) };
    let job = ServiceSpec {
        mode: Some(Mode::ReplicatedJob(ReplicatedJob::default())),
        ..ServiceSpec::default()
    };
    cron::check(&job, &[(EXPRESSION.to_owned(), schedule.to_owned())].into()).map_err(|error| {
        let problem = format!("expected \"on\", \"off\" or a schedule: {}", error.problem);
        OptionError::new(repository::SCHEDULE, &error.value, problem)
    })
}

fn conflict(spec: &ServiceSpec, job: &DataJob) -> Option<String> {
    let mounts = match spec.task.as_ref().and_then(|task| task.runtime.as_ref()) {
        Some(Runtime::Container(container)) => &container.mounts[..],
        _ => &[],
    };
    let directory = job.directory();
    if !matches!(spec.mode, Some(Mode::ReplicatedJob(_))) {
        Some("only for a service with the mode replicated-job".to_owned())
    } else if mounts.iter().any(|mount| Path::new(&mount.target).starts_with(directory)) {
        Some(format!(
            "the job has a mount in {directory}, where the label puts the data; mount it elsewhere"
        ))
    } else if matches!(job, DataJob::Restore(_)) && cron::text(Some(spec)).is_some() {
        Some(
            "can't be combined with swarm.cron, since each run would leave a copy on the disk"
                .to_owned(),
        )
    } else {
        None
    }
}
