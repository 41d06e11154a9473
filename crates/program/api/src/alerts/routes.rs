//! The routes of observations and of the receivers of alerts.

use axum::Router;
use axum::routing::{delete, get, post};

use super::handlers::{create, list, observations, remove, test};
use crate::state::ApiState;

pub(crate) fn routes() -> Router<ApiState> {
    Router::new()
        .route("/swarm/observations", get(observations))
        .route("/swarm/alerts", get(list).post(create))
        .route("/swarm/alerts/{name}", delete(remove))
        .route("/swarm/alerts/{name}/test", post(test))
}
