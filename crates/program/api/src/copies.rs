//! The copies of slots' data, for `swarm volume`. Docker's API has none.
//!
//! The leader waits for nodes and their disks here, and limits that itself. So these calls have no timeout.

use axum::Router;
use axum::extract::State;
use axum::routing::{get, post};
use http::StatusCode;
use swarm_proto::Channel;
use swarm_proto::copies::copies_client::CopiesClient;
use swarm_proto::copies::{
    ListRequest, Listing, RemoveRequest, Trial, TrialRequest, UseRequest, UseResponse,
};

use crate::control::{MESSAGE_BYTES_MAX, on_leader_patiently};
use crate::error::ApiError;
use crate::http::body::JsonBody;
use crate::http::json::Json;
use crate::http::params::Params;
use crate::state::ApiState;

pub(crate) fn routes() -> Router<ApiState> {
    Router::new()
        .route("/swarm/volumes", get(list))
        .route("/swarm/volumes/use", post(switch))
        .route("/swarm/volumes/remove", post(remove))
        .route("/swarm/volumes/trials", post(begin_trial))
        .route("/swarm/volumes/trials/end", post(end_trial))
}

async fn list(State(state): State<ApiState>, params: Params) -> Result<Json<Listing>, ApiError> {
    let request = ListRequest { service: params.get("service").to_owned() };
    on_leader_patiently(client(&state)?.list(request)).await.map(Json)
}

async fn switch(
    State(state): State<ApiState>,
    JsonBody(request): JsonBody<UseRequest>,
) -> Result<Json<UseResponse>, ApiError> {
    on_leader_patiently(client(&state)?.r#use(request)).await.map(Json)
}

async fn remove(
    State(state): State<ApiState>,
    JsonBody(request): JsonBody<RemoveRequest>,
) -> Result<StatusCode, ApiError> {
    on_leader_patiently(client(&state)?.remove(request)).await.map(|_| StatusCode::NO_CONTENT)
}

async fn begin_trial(
    State(state): State<ApiState>,
    JsonBody(request): JsonBody<TrialRequest>,
) -> Result<Json<Trial>, ApiError> {
    on_leader_patiently(client(&state)?.begin_trial(request)).await.map(Json)
}

async fn end_trial(
    State(state): State<ApiState>,
    JsonBody(trial): JsonBody<Trial>,
) -> Result<StatusCode, ApiError> {
    on_leader_patiently(client(&state)?.end_trial(trial)).await.map(|_| StatusCode::NO_CONTENT)
}

fn client(state: &ApiState) -> Result<CopiesClient<Channel>, ApiError> {
    Ok(CopiesClient::new(state.cluster.control()?).max_decoding_message_size(MESSAGE_BYTES_MAX))
}
