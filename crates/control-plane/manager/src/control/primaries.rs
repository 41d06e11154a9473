//! Keeps services with `swarm.primary.*` and older managers apart. As the leader, those would lead connections to replicas.

use swarm_proto::v1::{Node, Service, ServiceSpec};
use swarm_store::{Object as _, Tables};
use swarm_task_rules::labels::primary::is_selected_in;
use tonic::Status;

/// Refuses to add the labels while an older node may lead.
pub(super) fn check_managers(
    tables: &Tables,
    spec: &ServiceSpec,
    current: Option<&Service>,
) -> Result<(), Status> {
    let had_labels = current.is_some_and(|service| is_selected_in(service.annotations()));
    if had_labels || !is_selected_in(spec.annotations.as_ref()) {
        return Ok(());
    }
    match tables.iter::<Node>().find(|node| node.may_lead() && is_older(node)) {
        Some(node) => Err(Status::failed_precondition(format!(
            "the labels swarm.primary.* need managers newer than 0.3.0, which {} is not",
            node.hostname()
        ))),
        None => Ok(()),
    }
}

/// Refuses to promote an older node while a service has the labels.
pub(super) fn check_promotion(tables: &Tables, node: &Node) -> Result<(), Status> {
    let mut services = tables.iter::<Service>();
    match services.find(|service| is_older(node) && is_selected_in(service.annotations())) {
        Some(service) => Err(Status::failed_precondition(format!(
            "node {} runs Docker Engine or an older version, and can't be a manager while service {} selects a primary",
            node.hostname(),
            service.name()
        ))),
        None => Ok(()),
    }
}

/// A node that has only just joined has no description yet.
fn is_older(node: &Node) -> bool {
    node.description.is_some() && !node.task_policy().is_some_and(|it| it.selects_primaries)
}
