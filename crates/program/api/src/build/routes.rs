//! Routes for builds.

use axum::Router;
use axum::routing::{get, post};

use super::handlers::{build, cancel, grpc, prune, session};
use super::origins;
use crate::state::ApiState;

pub(crate) fn routes() -> Router<ApiState> {
    Router::new()
        .route("/build", post(build))
        .route("/build/cancel", post(cancel))
        .route("/build/prune", post(prune))
        .route("/grpc", post(grpc))
        .route("/session", post(session))
        .route("/services/{id}/build", get(origins::of_service))
        .route("/swarm/builds/{id}/inputs", get(origins::inputs))
}
