//! The swarm's secrets: `/secrets`.

mod handlers;
mod routes;

pub(crate) use routes::routes;
