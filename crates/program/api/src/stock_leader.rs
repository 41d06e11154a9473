//! Refuses or warns of what a stock Docker Engine would accept as the leader, although it can't work then.
//!
//! Our leaders compare such a request with the swarm's level. A stock leader knows no levels.

use bollard_stubs::models::NetworkCreateRequest;
use swarm_proto::network::Feature;
use swarm_proto::v1::{Node, ServiceSpec};
use swarm_task_rules::labels::DataJob;
use swarm_task_rules::labels::features::{api, http, primary, rerun, volumes};

use crate::control::Control;
use crate::error::ApiError;

/// Labels on which users rely for their data or their sites, and which only the leader puts into effect.
const LEADERS_LABELS: [&str; 7] = [
    volumes::STANDBY,
    volumes::BACKUP,
    volumes::RESTORE,
    primary::COMMAND,
    primary::HTTP,
    rerun::RERUN,
    http::ROUTES,
];

/// Warns of such a label if the leader is a stock engine.
pub(crate) async fn label_warning(
    control: &Control,
    spec: &ServiceSpec,
) -> Result<Option<String>, ApiError> {
    let Some(annotations) = &spec.annotations else { return Ok(None) };
    let label = if DataJob::of(Some(annotations)) == Some(DataJob::State) {
        Some(api::API)
    } else {
        LEADERS_LABELS.into_iter().find(|name| annotations.labels.contains_key(*name))
    };
    let Some(label) = label else { return Ok(None) };
    let stock = control.leader().await?.filter(Node::is_stock_engine);
    Ok(stock.map(|leader| {
        let name = leader.hostname();
        format!("the label {label} can't work while manager {name} leads, which is a Docker Engine")
    }))
}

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
