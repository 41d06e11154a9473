//! `/build`, `/grpc` and `/session`: image builds and their cache.

pub(crate) mod backend;
mod handlers;
mod origins;
mod routes;

pub(crate) use routes::routes;
