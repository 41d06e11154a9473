//! This node's volumes and, on a manager, the cluster's: `/volumes`.

mod cluster;
mod handlers;
mod routes;

pub(crate) use routes::routes;
