//! Further processes in running containers (`docker exec`).

mod handlers;
mod routes;

pub(crate) use routes::routes;
