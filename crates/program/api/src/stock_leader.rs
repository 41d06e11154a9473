//! Refuses the overlay networks and ports that our nodes can't have while a stock Docker Engine leads the swarm.
//!
//! Our leaders refuse them while any manager is a stock one. A stock leader would accept them, and our nodes would
//! reject their tasks.

use bollard_stubs::models::NetworkCreateRequest;
use swarm_proto::network::{ENCRYPTED_OPTION, Feature};
use swarm_proto::v1::list_nodes_request::Filters;
use swarm_proto::v1::port_config::PublishMode;
use swarm_proto::v1::{ListNodesRequest, Node, NodeRole, PortConfig, ServiceSpec};

use crate::control::Control;
use crate::error::ApiError;

/// Refuses an overlay network that stock engines can't share with our nodes, if the leader is a stock engine.
pub(crate) async fn check_network(
    control: &Control,
    body: &NetworkCreateRequest,
) -> Result<(), ApiError> {
    let is_encrypted = body.options.as_ref().is_some_and(|all| all.contains_key(ENCRYPTED_OPTION));
    let feature = match (body.ingress, body.enable_ipv6) {
        (Some(true), _) => Feature::Ingress,
        _ if is_encrypted => Feature::Encryption,
        (_, Some(true)) => Feature::Ipv6,
        _ => return Ok(()),
    };
    check(control, "create an overlay network", feature).await
}

/// Refuses `what` if the leader is a stock engine.
async fn check(control: &Control, what: &str, feature: Feature) -> Result<(), ApiError> {
    let filters = Filters { roles: vec![NodeRole::Manager.into()], ..Filters::default() };
    let request = ListNodesRequest { filters: Some(filters), without_certificates: true };
    let managers = control.list_nodes(request).await?.nodes;
    let leads = |node: &&Node| node.manager_status.as_ref().is_some_and(|status| status.leader);
    let stock = managers.iter().find(leads).filter(|leader| leader.is_stock_engine());
    match stock.and_then(|leader| leader.description.as_ref()) {
        Some(description) => Err(ApiError::invalid(format!(
            "cannot {what}: manager {} is a stock Docker Engine, and while it leads, {} work on stock engines \
             only; demote it first",
            description.hostname,
            feature.name()
        ))),
        None => Ok(()),
    }
}

/// Refuses the ingress ports that a service did not have `before`, if the leader is a stock engine.
pub(crate) async fn check_ports(
    control: &Control,
    spec: &ServiceSpec,
    before: Option<&ServiceSpec>,
) -> Result<(), ApiError> {
    let key = |port: &PortConfig| (port.protocol, port.published_port, port.target_port);
    let present: std::collections::HashSet<_> =
        before.into_iter().flat_map(ingress_ports).map(key).collect();
    if ingress_ports(spec).all(|port| present.contains(&key(port))) {
        return Ok(());
    }
    check(control, "publish a port in ingress mode", Feature::Ingress).await
}

fn ingress_ports(spec: &ServiceSpec) -> impl Iterator<Item = &PortConfig> {
    let ports = spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    ports.filter(|port| port.publish_mode() == PublishMode::Ingress)
}
