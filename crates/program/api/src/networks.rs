//! The networks of this node and of the swarm: `/networks`.

mod filter;
pub(crate) mod global;
mod handlers;
mod routes;

pub(crate) use routes::routes;
