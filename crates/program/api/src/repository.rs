//! The routes of the swarm's repository of backups. Docker's API has none. The leader checks each request.

use axum::Router;
use axum::extract::{Path, State};
use axum::routing::{get, post};
use http::StatusCode;
use swarm_proto::Channel;
use swarm_proto::repository::repository_client::RepositoryClient;
use swarm_proto::repository::{
    GetRequest, Overview, Run, RunRequest, Runs, SetRequest, StartRequest,
};

use crate::control::{MESSAGE_BYTES_MAX, on_leader};
use crate::error::ApiError;
use crate::http::body::JsonBody;
use crate::http::json::Json;
use crate::state::ApiState;

pub(crate) fn routes() -> Router<ApiState> {
    Router::new()
        .route("/swarm/repository", get(show).post(set).delete(remove))
        .route("/swarm/repository/resume", post(resume))
        .route("/swarm/repository/runs", post(start))
        .route("/swarm/repository/runs/{id}", get(inspect_run).delete(end_run))
}

async fn show(State(state): State<ApiState>) -> Result<Json<Overview>, ApiError> {
    on_leader(client(&state)?.get(GetRequest {})).await.map(Json)
}

async fn set(
    State(state): State<ApiState>,
    JsonBody(request): JsonBody<SetRequest>,
) -> Result<Json<Run>, ApiError> {
    on_leader(client(&state)?.set(request)).await.map(Json)
}

async fn remove(State(state): State<ApiState>) -> Result<StatusCode, ApiError> {
    on_leader(client(&state)?.remove(GetRequest {})).await.map(|_| StatusCode::NO_CONTENT)
}

async fn resume(State(state): State<ApiState>) -> Result<StatusCode, ApiError> {
    on_leader(client(&state)?.resume(GetRequest {})).await.map(|_| StatusCode::NO_CONTENT)
}

async fn start(
    State(state): State<ApiState>,
    JsonBody(request): JsonBody<StartRequest>,
) -> Result<Json<Runs>, ApiError> {
    on_leader(client(&state)?.start(request)).await.map(Json)
}

async fn inspect_run(
    State(state): State<ApiState>,
    Path(id): Path<String>,
) -> Result<Json<Run>, ApiError> {
    on_leader(client(&state)?.get_run(RunRequest { id })).await.map(Json)
}

async fn end_run(
    State(state): State<ApiState>,
    Path(id): Path<String>,
) -> Result<StatusCode, ApiError> {
    on_leader(client(&state)?.end_run(RunRequest { id })).await.map(|_| StatusCode::NO_CONTENT)
}

fn client(state: &ApiState) -> Result<RepositoryClient<Channel>, ApiError> {
    Ok(RepositoryClient::new(state.cluster.control()?).max_decoding_message_size(MESSAGE_BYTES_MAX))
}
