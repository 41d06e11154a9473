//! The swarm's configs: `/configs`.

mod handlers;
mod routes;

pub(crate) use routes::routes;
