//! The routes of releases.

use axum::Router;
use axum::routing::{get, post};

use super::handlers::{deploy, inspect, list, roll_back, stop, survey};
use crate::state::ApiState;

pub(crate) fn routes() -> Router<ApiState> {
    Router::new()
        .route("/swarm/releases/{stack}", get(list).post(deploy))
        .route("/swarm/releases/{stack}/survey", post(survey))
        .route("/swarm/releases/{stack}/rollback", post(roll_back))
        .route("/swarm/releases/{stack}/{number}", get(inspect))
        .route("/swarm/releases/{stack}/{number}/stop", post(stop))
}
