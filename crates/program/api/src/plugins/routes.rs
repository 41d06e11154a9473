//! Routes for plugins. A plugin's name may contain slashes.

use axum::Router;
use axum::routing::{get, post};

use super::handlers::{create, inspect, install, list, privileges, remove, write_named};
use crate::state::ApiState;

pub(crate) fn routes() -> Router<ApiState> {
    Router::new()
        .route("/plugins", get(list))
        .route("/plugins/create", post(create))
        .route("/plugins/privileges", get(privileges))
        .route("/plugins/pull", post(install))
        .route("/plugins/{*rest}", get(inspect).post(write_named).delete(remove))
}
