//! The networks of this node and of the swarm: `/networks`.

mod filter;
pub(crate) mod global;
mod handlers;
mod routes;

pub(crate) use handlers::check_for_release;
pub(crate) use routes::routes;
