//! Further processes in running containers (`docker exec`).

mod handlers;
pub(crate) mod interruptions;
mod routes;

pub(crate) use routes::routes;
