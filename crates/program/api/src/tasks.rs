//! The tasks of the swarm's services: `/tasks`.

mod changes;
mod encoded;
mod handlers;
mod routes;

pub(crate) use routes::routes;
