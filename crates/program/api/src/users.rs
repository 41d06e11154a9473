//! The swarm's users and its audit log, which Docker's API lacks.

mod handlers;
pub(crate) mod nesting;
mod routes;
mod warnings;

pub(crate) use handlers::all;
pub(crate) use routes::routes;
pub(crate) use warnings::warnings;
