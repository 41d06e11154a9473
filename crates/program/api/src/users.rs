//! The swarm's users and its audit log, which Docker's API lacks.

mod handlers;
mod routes;
mod warnings;

pub(crate) use routes::routes;
pub(crate) use warnings::warnings;
