//! Gives the jobs of `swarm run` the image of their service, and removes those that their clients have left behind.

use std::time::{Duration, SystemTime};

use swarm_proto::timestamp::to_system_time;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{Meta, Service, ServiceSpec, TaskState, service_spec};
use swarm_store::{Error, Store, Tables};
use swarm_task_rules::one_off::{Mode, SOURCE};
use tonic::Status;
use tracing::warn;

const LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// How long a job stays after its end, so that a slow client still finds the exit status.
const RETENTION: Duration = Duration::from_secs(15);
/// How long a job may lack a node. Its client gives up earlier.
const PENDING_MAX: Duration = Duration::from_secs(60);

/// Copies what the API's JSON lacks from the service that a one-off names: the build and the registry login. Returns
/// whether the specification is that of a one-off.
pub(crate) fn inherit(tables: &Tables, spec: &mut ServiceSpec) -> Result<bool, Status> {
    let Some(labels) = spec.annotations.as_ref().map(|it| &it.labels) else { return Ok(false) };
    let Some(name) = labels.get(SOURCE) else { return Ok(false) };
    let invalid = |problem: &str| Status::invalid_argument(format!("label {SOURCE}: {problem}"));
    if Mode::of(labels).is_none() {
        return Err(invalid("expected the mode \"attached\", \"detached\" or \"kept\""));
    }
    if !matches!(spec.mode, Some(service_spec::Mode::ReplicatedJob(_))) {
        return Err(invalid("only a replicated job can be a one-off"));
    }
    let source = tables.by_name::<Service>(name).and_then(|it| it.task_spec()?.runtime.as_ref());
    match (source, spec.task.as_mut().and_then(|task| task.runtime.as_mut())) {
        (Some(Runtime::Container(source)), Some(Runtime::Container(own)))
            if source.image == own.image =>
        {
            own.local_image.clone_from(&source.local_image);
            own.pull_options.clone_from(&source.pull_options);
            own.image_lookup = None;
            Ok(true)
        }
        _ => Err(invalid("expected the name of a service that has the same image")),
    }
}

/// The leader's duty.
pub(crate) async fn run(store: Store) {
    loop {
        tokio::time::sleep(LOOK_INTERVAL).await;
        if spent(&store.view(), SystemTime::now()).is_empty() {
            continue;
        }
        let removed = store.update(|transaction| {
            let ids = spent(transaction, transaction.now());
            ids.iter().try_for_each(|id| transaction.delete::<Service>(id))?;
            Ok::<_, Error>(())
        });
        if let Err(error) = removed.await {
            warn!(%error, "failed to remove the one-offs that have ended");
        }
    }
}

/// The IDs of the one-offs that nobody needs any more.
fn spent(tables: &Tables, now: SystemTime) -> Vec<String> {
    let is_older = |meta: Option<&Meta>, limit| {
        let changed = meta.and_then(|meta| meta.updated_at.as_ref()).map(to_system_time);
        changed.is_some_and(|at| now.duration_since(at).is_ok_and(|age| age > limit))
    };
    let is_spent = |service: &Service, mode| {
        let tasks = || tables.tasks_by_service(&service.id);
        let has_ended = tasks().next().is_some()
            && tasks().all(|task| {
                (task.has_ended() || task.desired_state() > TaskState::Complete)
                    && is_older(task.meta.as_ref(), RETENTION)
            });
        let lacks_node = tasks().all(|task| task.state() <= TaskState::Pending)
            && is_older(service.meta.as_ref(), PENDING_MAX);
        mode != Mode::Kept && (has_ended || lacks_node)
    };
    let jobs = tables.iter::<Service>().filter(|service| service.job_status.is_some());
    jobs.filter(|job| {
        let mode = job.annotations().and_then(|it| Mode::of(&it.labels));
        mode.is_some_and(|mode| is_spent(job, mode))
    })
    .map(|job| job.id.clone())
    .collect()
}

#[cfg(test)]
mod tests {
    use swarm_proto::timestamp::from_system_time;
    use swarm_proto::v1::{Annotations, JobStatus, Task, TaskStatus};
    use swarm_task_rules::one_off::MODE;

    use super::*;

    #[test]
    fn a_one_off_goes_some_time_after_its_end_or_if_it_finds_no_node() {
        let start = SystemTime::UNIX_EPOCH;
        let meta = Some(Meta { updated_at: Some(from_system_time(start)), ..Meta::default() });
        for (mode, state, seconds, expect) in [
            ("attached", TaskState::Failed, 10, false),
            ("attached", TaskState::Failed, 20, true),
            ("detached", TaskState::Complete, 20, true),
            ("kept", TaskState::Complete, 1000, false),
            ("attached", TaskState::Running, 1000, false),
            ("attached", TaskState::Preparing, 1000, false),
            ("attached", TaskState::Pending, 30, false),
            ("attached", TaskState::Pending, 70, true),
        ] {
            let labels = [(SOURCE.into(), "web".into()), (MODE.into(), mode.into())].into();
            let annotations = Annotations { name: "job".into(), labels, ..Annotations::default() };
            let service = Service {
                id: "job".into(),
                meta,
                spec: Some(ServiceSpec { annotations: Some(annotations), ..Default::default() }),
                job_status: Some(JobStatus::default()),
                ..Service::default()
            };
            let task = Task {
                id: "task".into(),
                service_id: "job".into(),
                meta,
                desired_state: TaskState::Complete.into(),
                status: Some(TaskStatus { state: state.into(), ..TaskStatus::default() }),
                ..Task::default()
            };
            let mut tables = Tables::default();
            tables.create(service).expect("created");
            tables.create(task).expect("created");
            let spent = spent(&tables, start + Duration::from_secs(seconds));
            assert_eq!(!spent.is_empty(), expect, "{mode} {state:?} {seconds}");
        }
    }
}
