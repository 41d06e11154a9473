//! Routes for images in registries.

use axum::Router;
use axum::routing::get;

use super::handlers::inspect;
use crate::state::ApiState;

/// Names of images contain slashes, so the route matches the rest of the path.
pub(crate) fn routes() -> Router<ApiState> {
    Router::new().route("/distribution/{*rest}", get(inspect))
}
