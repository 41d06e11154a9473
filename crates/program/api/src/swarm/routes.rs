//! Routes for the swarm itself.

use axum::Router;
use axum::routing::{get, post};

use super::backup::{backup, restore};
use super::handlers::{init, inspect, join, leave, unlock, unlock_key, update};
use super::link_encryption::encrypt_links;
use super::network_check::check_networks;
use crate::state::ApiState;

pub(crate) fn routes() -> Router<ApiState> {
    Router::new()
        .route("/swarm", get(inspect))
        .route("/swarm/init", post(init))
        .route("/swarm/join", post(join))
        .route("/swarm/leave", post(leave))
        .route("/swarm/update", post(update))
        .route("/swarm/unlockkey", get(unlock_key))
        .route("/swarm/unlock", post(unlock))
        // Our extensions: Docker has no backups, no check and no encryption of links.
        .route("/swarm/backup", post(backup))
        .route("/swarm/restore", post(restore))
        .route("/swarm/networks/check", post(check_networks))
        .route("/swarm/networks/encrypt", post(encrypt_links))
}
