//! What the nodes have observed, and the receivers of alerts. Docker's API has neither.

mod handlers;
mod receiver;
mod routes;

pub(crate) use routes::routes;
