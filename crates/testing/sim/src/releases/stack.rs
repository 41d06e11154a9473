//! The stack that releases deploy: a database, a migration after it, and a web server after that.

use std::time::Duration;

use swarm_orchestrator::release::name_of;
use swarm_orchestrator::revise;
use swarm_proto::releases::ServiceContent;
use swarm_proto::stack::STACK_LABEL;
use swarm_proto::timestamp::from_duration;
use swarm_proto::v1::restart_policy::RestartCondition;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::update_config::{FailureAction, UpdateOrder};
use swarm_proto::v1::{
    Annotations, ContainerSpec, LocalImage, ReplicatedJob, ReplicatedService, RestartPolicy,
    Service, ServiceSpec, TaskSpec, UpdateConfig,
};
use swarm_store::{Error, Tables, Transaction};
use swarm_task_rules::labels::features::group::PATIENT;
use swarm_task_rules::labels::features::rerun::RERUN;

use crate::checks::releases::{Stack, Version, build_of};

pub(crate) const STACK: &str = "shop";
const DB: &str = "shop_db";
pub(crate) const JOB: &str = "shop_migrate";
pub(super) const WEB: &str = "shop_web";
/// The program of a build whose ID begins with this exits immediately.
pub(crate) const BROKEN: &str = "sha256:dead";

pub(super) fn first() -> Stack {
    let version = |replicas| Version { build: build(0, false), replicas };
    [(DB, version(1)), (JOB, version(1)), (WEB, version(2))].into()
}

/// The ID of a build.
pub(super) fn build(serial: u64, is_broken: bool) -> String {
    format!("{}{serial:060}", if is_broken { BROKEN } else { "sha256:600d" })
}

pub(super) fn services(stack: &Stack) -> Vec<ServiceContent> {
    let content = |(name, version): (&&str, &Version)| ServiceContent {
        spec: Some(spec(name, version)),
        after: match *name {
            JOB => vec![DB.to_owned()],
            WEB => vec![JOB.to_owned()],
            _ => Vec::new(),
        },
        ..ServiceContent::default()
    };
    stack.iter().map(content).collect()
}

/// Records what a manager has seen of the service.
pub(super) fn judge(tables: &Tables, service: &mut ServiceContent) {
    let present = service.spec.as_ref().and_then(|spec| tables.by_name::<Service>(name_of(spec)));
    service.judged_spec = present.and_then(|present| present.spec.clone());
}

pub(super) fn present_build(tables: &Tables, name: &str) -> Option<String> {
    Some(build_of(tables.by_name::<Service>(name)?.task_spec()?)?.to_owned())
}

/// Gives a service another build, like the Control service.
pub(super) fn set_build(
    transaction: &mut Transaction<'_>,
    name: &str,
    id: String,
) -> Result<(), Error> {
    let Some(service) = transaction.by_name::<Service>(name) else { return Ok(()) };
    let mut service = Service::clone(service);
    let mut spec = service.spec.clone().unwrap_or_default();
    spec.task.get_or_insert_default().runtime = Some(container(name, id));
    revise::update(transaction, &mut service, spec, transaction.now());
    transaction.update(service)
}

fn spec(name: &str, version: &Version) -> ServiceSpec {
    let mut labels = vec![(STACK_LABEL, STACK)];
    let mut mode = Mode::Replicated(ReplicatedService { replicas: version.replicas });
    let mut restart = RestartPolicy {
        delay: Some(from_duration(Duration::from_secs(1))),
        ..RestartPolicy::default()
    };
    restart.set_condition(RestartCondition::Any);
    let mut update = UpdateConfig { parallelism: 1, ..UpdateConfig::default() };
    update.set_failure_action(FailureAction::Rollback);
    match name {
        DB => labels.push((PATIENT, "true")),
        JOB => {
            labels.extend([(PATIENT, "true"), (RERUN, "on-change")]);
            mode = Mode::ReplicatedJob(ReplicatedJob { max_concurrent: 1, total_completions: 1 });
            restart.set_condition(RestartCondition::OnFailure);
        }
        _ => update.set_order(UpdateOrder::StartFirst),
    }
    let labels = labels.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
    let task = TaskSpec {
        runtime: Some(container(name, version.build.clone())),
        restart: Some(restart),
        ..TaskSpec::default()
    };
    ServiceSpec {
        annotations: Some(Annotations { name: name.to_owned(), labels, ..Annotations::default() }),
        task: Some(task.into()),
        mode: Some(mode),
        update: (name != JOB).then_some(update),
        ..ServiceSpec::default()
    }
}

/// All builds of a service have the same name.
fn container(name: &str, id: String) -> Runtime {
    Runtime::Container(ContainerSpec {
        image: format!("{name}:latest"),
        local_image: Some(LocalImage { id, ..LocalImage::default() }),
        ..ContainerSpec::default()
    })
}
