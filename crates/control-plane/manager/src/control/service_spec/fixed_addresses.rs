//! Refuses a fixed address that is not free, or that two tasks would need at once.

use swarm_orchestrator::release::name_of;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::update_config::UpdateOrder;
use swarm_proto::v1::{Network, ServiceSpec};
use swarm_store::Tables;
use swarm_task_rules::endpoints::fixed_address::{self, OPTION};
use swarm_task_rules::labels::features::{drain, rebalance, scale};
use tonic::Status;

pub(super) fn check(tables: &Tables, spec: &ServiceSpec) -> Result<(), Status> {
    let attachments = spec.task.iter().flat_map(|task| &task.networks);
    for attachment in attachments.filter(|it| it.driver_attachment_opts.contains_key(OPTION)) {
        let address = fixed_address::of(attachment).ok_or_else(|| {
            Status::invalid_argument(format!("the option {OPTION} must be an IPv4 address"))
        })?;
        if let Some(setting) = overlap(spec) {
            return Err(Status::invalid_argument(format!(
                "only one task at a time can have the address {address}, so the service can't have {setting}"
            )));
        }
        let target = &attachment.target;
        if let Some(network) = tables.get::<Network>(target).or_else(|| tables.by_name(target)) {
            swarm_allocator::fixed_address::check(tables, network, address, name_of(spec))
                .map_err(Status::invalid_argument)?;
        }
    }
    Ok(())
}

/// The setting that lets two tasks of the service run at once.
fn overlap(spec: &ServiceSpec) -> Option<String> {
    let is_single = match &spec.mode {
        Some(Mode::Replicated(mode)) => mode.replicas <= 1,
        Some(Mode::ReplicatedJob(mode)) => mode.max_concurrent <= 1,
        _ => false,
    };
    let label = |name: &str| spec.annotations.as_ref()?.labels.get(name).map(String::as_str);
    let mut orders = spec.update.iter().chain(&spec.rollback).map(|config| config.order());
    if !is_single {
        Some("several replicas".to_owned())
    } else if orders.any(|it| it == UpdateOrder::StartFirst)
        || label(drain::DRAIN) == Some("start-first")
    {
        Some("the order start-first".to_owned())
    } else {
        let name = [rebalance::REBALANCE, scale::MAX].into_iter().find(|it| label(it).is_some())?;
        Some(format!("the label {name}"))
    }
}
