//! This node's images: `/images`.

mod handlers;
mod platform;
mod routes;
mod shape;
mod transfer;

pub(crate) use routes::routes;
pub(crate) use shape::summary;
