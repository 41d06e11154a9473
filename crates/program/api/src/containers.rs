//! This node's containers: `/containers`.

mod archive;
mod attach;
mod change;
mod create_body;
mod handlers;
mod inspect;
mod routes;
mod shape;
mod stats;
mod versions;

pub(crate) use routes::routes;
pub(crate) use shape::CONFIG;
