//! Routes for containers.

use axum::Router;
use axum::routing::{any, get, post};

use super::attach::{attach, attach_websocket};
use super::handlers::{
    changes, create, inspect, kill, list, logs, prune, remove, rename, resize, restart, start,
    stop, top, unsupported, wait,
};
use super::stats::stats;
use super::{archive, change};
use crate::state::ApiState;

pub(crate) fn routes() -> Router<ApiState> {
    Router::new()
        .route("/containers/json", get(list))
        .route("/containers/create", post(create))
        .route("/containers/prune", post(prune))
        .route("/containers/{id}", axum::routing::delete(remove))
        .route("/containers/{id}/json", get(inspect))
        .route("/containers/{id}/start", post(start))
        .route("/containers/{id}/stop", post(stop))
        .route("/containers/{id}/restart", post(restart))
        .route("/containers/{id}/kill", post(kill))
        .route("/containers/{id}/wait", post(wait))
        .route("/containers/{id}/rename", post(rename))
        .route("/containers/{id}/resize", post(resize))
        .route("/containers/{id}/logs", get(logs))
        .route("/containers/{id}/top", get(top))
        .route("/containers/{id}/changes", get(changes))
        .route("/containers/{id}/stats", get(stats))
        .route("/containers/{id}/attach", post(attach))
        .route("/containers/{id}/attach/ws", get(attach_websocket))
        .route(
            "/containers/{id}/archive",
            get(archive::download).head(archive::stat).put(archive::extract),
        )
        .route("/containers/{id}/export", get(archive::export))
        .route("/containers/{id}/pause", post(change::pause))
        .route("/containers/{id}/unpause", post(change::unpause))
        .route("/containers/{id}/update", post(change::update))
        .route("/containers/{id}/checkpoints", any(unsupported))
        .route("/containers/{id}/checkpoints/{checkpoint}", any(unsupported))
}
