//! Information about images from their registries: `/distribution`.

mod handlers;
mod routes;

pub(crate) use routes::routes;
