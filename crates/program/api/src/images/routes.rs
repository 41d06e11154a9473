//! Routes for images.

use axum::Router;
use axum::routing::{get, post};

use super::handlers::{create, list, load, prune, read_named, remove, write_named};
use super::transfer::{commit, save_all, search};
use crate::state::ApiState;

/// Names of images contain slashes, so the routes of single images match the rest of the path.
pub(crate) fn routes() -> Router<ApiState> {
    Router::new()
        .route("/images/json", get(list))
        .route("/images/load", post(load))
        .route("/images/get", get(save_all))
        .route("/images/search", get(search))
        .route("/commit", post(commit))
        .route("/images/create", post(create))
        .route("/images/prune", post(prune))
        .route("/images/{*rest}", get(read_named).post(write_named).delete(remove))
}
