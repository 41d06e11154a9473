//! `POST /swarm/networks/encrypt`, which Docker's API lacks: chooses the links between nodes that are encrypted.

use axum::extract::State;
use http::StatusCode;
use swarm_proto::endpoints::EncryptRequest;
use swarm_proto::endpoints::links_client::LinksClient;
use swarm_proto::link::UnknownSetting;
use swarm_proto::v1::LinkEncryption;

use crate::control::on_leader;
use crate::error::ApiError;
use crate::http::params::Params;
use crate::state::ApiState;

pub(super) async fn encrypt_links(
    State(state): State<ApiState>,
    params: Params,
) -> Result<StatusCode, ApiError> {
    let links: Result<LinkEncryption, UnknownSetting> = params.get("links").parse();
    let request = EncryptRequest {
        links: links.map_err(|error| ApiError::invalid(error.to_string()))?.into(),
    };
    let mut client = LinksClient::new(state.cluster.control()?);
    on_leader(client.encrypt(request)).await.map(|_| StatusCode::OK)
}
