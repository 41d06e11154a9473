//! Turns the HTTP proxy on. Its routes are part of the observations, and removing its service turns it off.

use axum::Router;
use axum::extract::State;
use axum::routing::post;
use http::StatusCode;
use swarm_proto::proxy::admin_client::AdminClient;
use swarm_proto::proxy::{EnableRequest, RetryRequest, RotateKeysRequest};

use crate::control::on_leader;
use crate::error::ApiError;
use crate::http::body::JsonBody;
use crate::http::json::Json;
use crate::state::ApiState;
use crate::wire;

pub(crate) fn routes() -> Router<ApiState> {
    Router::new()
        .route("/swarm/proxy/enable", post(enable))
        .route("/swarm/proxy/retry", post(retry))
        .route("/swarm/proxy/rotate-key", post(rotate_keys))
}

async fn enable(
    State(state): State<ApiState>,
    JsonBody(body): JsonBody<wire::ProxyRequest>,
) -> Result<Json<wire::ServiceUpdated>, ApiError> {
    let wire::ProxyRequest { accepts_terms, acme_directory, acme_ca, trusted_proxies, constraints } =
        body;
    let request =
        EnableRequest { accepts_terms, acme_directory, acme_ca, trusted_proxies, constraints };
    let done = on_leader(AdminClient::new(state.cluster.control()?).enable(request)).await?;
    Ok(Json(wire::ServiceUpdated { warnings: Some(done.warnings) }))
}

async fn retry(
    State(state): State<ApiState>,
    JsonBody(body): JsonBody<wire::ProxyRetryRequest>,
) -> Result<StatusCode, ApiError> {
    let request = RetryRequest { hosts: body.hosts };
    on_leader(AdminClient::new(state.cluster.control()?).retry(request)).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn rotate_keys(
    State(state): State<ApiState>,
    JsonBody(body): JsonBody<wire::ProxyKeysRequest>,
) -> Result<Json<wire::ServiceUpdated>, ApiError> {
    let wire::ProxyKeysRequest { hosts, all_hosts, account } = body;
    let request = RotateKeysRequest { hosts, all_hosts, account };
    let done = on_leader(AdminClient::new(state.cluster.control()?).rotate_keys(request)).await?;
    Ok(Json(wire::ServiceUpdated { warnings: Some(done.warnings) }))
}
