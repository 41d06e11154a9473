//! Which networks a service or task is on: the ingress network if it publishes a port there, then those of its
//! specification.

use std::sync::Arc;

use swarm_proto::v1::{EndpointSpec, Network, NetworkAttachmentConfig, ServiceSpec};
use swarm_store::Tables;
use swarm_task_rules::endpoints::loopback;

use crate::ports::is_ingress;
use crate::waiting::{Cause, Obstacle};

/// A network, and how the specification attaches to it; `None` for the ingress network.
pub(crate) type Attachment<'a> = (&'a Arc<Network>, Option<&'a NetworkAttachmentConfig>);

/// Whether a service needs the ingress network.
pub fn publishes_on_ingress(spec: &ServiceSpec) -> bool {
    needs_ingress(spec.endpoint.as_ref()) || !loopback::of(spec.annotations.as_ref()).is_empty()
}

/// Whether the ports and the route of an endpoint need the ingress network.
pub(crate) fn needs_ingress(spec: Option<&EndpointSpec>) -> bool {
    spec.is_some_and(|spec| spec.http.is_some() || spec.ports.iter().any(is_ingress))
}

/// The networks that a service asks for.
pub fn requested_networks(spec: &ServiceSpec) -> &[NetworkAttachmentConfig] {
    match spec.task.as_ref().filter(|task| !task.networks.is_empty()) {
        Some(task) => &task.networks,
        None => deprecated_networks(spec),
    }
}

#[expect(deprecated, reason = "older clients attach networks by this field")]
pub(crate) fn deprecated_networks(spec: &ServiceSpec) -> &[NetworkAttachmentConfig] {
    &spec.networks
}

/// Finds the networks, each once. A missing network is left out, and the first such network is the `obstacle`.
pub(crate) fn resolve<'a>(
    tables: &'a Tables,
    ingress: Option<&str>,
    is_published: bool,
    configs: &'a [NetworkAttachmentConfig],
    obstacle: &mut Option<Obstacle>,
) -> Vec<Attachment<'a>> {
    let mut found: Vec<Attachment<'a>> = Vec::new();
    let mut missing = |reason| {
        obstacle.get_or_insert(Obstacle::new(Cause::Network, reason));
    };
    if is_published {
        match ingress.and_then(|id| tables.get::<Network>(id)) {
            Some(network) => found.push((network, None)),
            None => {
                missing("service needs ingress network, but no ingress network is present".into())
            }
        }
    }
    for config in configs {
        let target = &config.target;
        match tables.get::<Network>(target).or_else(|| tables.by_name(target)) {
            Some(network) if found.iter().any(|(other, _)| other.id == network.id) => {}
            Some(network) => found.push((network, Some(config))),
            None => missing(format!("network {target} not found")),
        }
    }
    found
}
