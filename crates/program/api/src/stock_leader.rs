//! Refuses the overlay networks that our nodes can't have while a stock Docker Engine leads the swarm.
//!
//! Our leaders refuse them while any manager is a stock one. A stock leader would accept them, and our nodes would
//! reject their tasks.

use bollard_stubs::models::NetworkCreateRequest;
use swarm_proto::network::Feature;
use swarm_proto::v1::list_nodes_request::Filters;
use swarm_proto::v1::{ListNodesRequest, Node, NodeRole};

use crate::control::Control;
use crate::error::ApiError;

/// Refuses an overlay network with IPv6 if the leader is a stock engine.
pub(crate) async fn check_network(
    control: &Control,
    body: &NetworkCreateRequest,
) -> Result<(), ApiError> {
    if body.enable_ipv6 != Some(true) {
        return Ok(());
    }
    let filters = Filters { roles: vec![NodeRole::Manager.into()], ..Filters::default() };
    let request = ListNodesRequest { filters: Some(filters), without_certificates: true };
    let managers = control.list_nodes(request).await?.nodes;
    let leads = |node: &&Node| node.manager_status.as_ref().is_some_and(|status| status.leader);
    let stock = managers.iter().find(leads).filter(|leader| leader.is_stock_engine());
    match stock.and_then(|leader| leader.description.as_ref()) {
        Some(description) => Err(ApiError::invalid(format!(
            "cannot create an overlay network: manager {} is a Docker Engine, and while it leads, {} work on Docker Engines \
             only; demote it first",
            description.hostname,
            Feature::Ipv6.name()
        ))),
        None => Ok(()),
    }
}
