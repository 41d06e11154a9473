//! Refuses overlay networks and ingress ports while a stock Docker Engine leads the swarm.
//!
//! Our leaders refuse them while any manager is a stock one. A stock leader would accept them, and our nodes would never
//! learn where their tasks run.

use swarm_proto::v1::list_nodes_request::Filters;
use swarm_proto::v1::port_config::PublishMode;
use swarm_proto::v1::{ListNodesRequest, Node, NodeRole, PortConfig, ServiceSpec};

use crate::control::Control;
use crate::error::ApiError;

/// Refuses `what` if the leader is a stock engine.
pub(crate) async fn check(control: &Control, what: &str) -> Result<(), ApiError> {
    let filters = Filters { roles: vec![NodeRole::Manager.into()], ..Filters::default() };
    let request = ListNodesRequest { filters: Some(filters), without_certificates: true };
    let managers = control.list_nodes(request).await?.nodes;
    let leads = |node: &&Node| node.manager_status.as_ref().is_some_and(|status| status.leader);
    let stock = managers.iter().find(leads).filter(|leader| leader.is_stock_engine());
    match stock.and_then(|leader| leader.description.as_ref()) {
        Some(description) => Err(ApiError::invalid(format!(
            "cannot {what}: manager {} is a stock Docker Engine, which as the leader does not tell the nodes where \
             tasks run; demote it first",
            description.hostname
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
    check(control, "publish a port in ingress mode").await
}

fn ingress_ports(spec: &ServiceSpec) -> impl Iterator<Item = &PortConfig> {
    let ports = spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    ports.filter(|port| port.publish_mode() == PublishMode::Ingress)
}
