//! Refuses the overlay networks that our nodes can't have while a stock Docker Engine leads the swarm.
//!
//! Our leaders refuse them while any manager is a stock one. A stock leader would accept them, and our nodes would
//! reject their tasks.

use bollard_stubs::models::NetworkCreateRequest;
use swarm_proto::network::Feature;
use swarm_proto::v1::Node;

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
    let stock = control.leader().await?.filter(Node::is_stock_engine);
    match stock.and_then(|leader| leader.description) {
        Some(description) => Err(ApiError::invalid(format!(
            "cannot create an overlay network: manager {} is a Docker Engine, and while it leads, {} work on Docker Engines \
             only; demote it first",
            description.hostname,
            Feature::Ipv6.name()
        ))),
        None => Ok(()),
    }
}
