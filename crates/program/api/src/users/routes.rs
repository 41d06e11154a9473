//! The routes of users and of the audit log.

use axum::Router;
use axum::routing::{delete, get, post};

use super::handlers::{audit_log, create, list, remove, renew, resume, update};
use crate::state::ApiState;

pub(crate) fn routes() -> Router<ApiState> {
    Router::new()
        .route("/swarm/users", get(list).post(create))
        .route("/swarm/users/{name}", delete(remove))
        .route("/swarm/users/{name}/update", post(update))
        .route("/swarm/users/{name}/renew", post(renew))
        .route("/swarm/users/{name}/resume", post(resume))
        .route("/swarm/audit", get(audit_log))
}
