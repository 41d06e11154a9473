//! The swarm itself: `/swarm`.

mod backup;
mod handlers;
mod link_encryption;
mod network_check;
mod routes;

pub(crate) use routes::routes;
