//! This node's managed plugins: `/plugins`.

pub(crate) mod backend;
mod handlers;
mod routes;

pub(crate) use routes::routes;
