//! Information about images from their registries: `/distribution`.

mod handlers;
pub(crate) mod lookup;
mod routes;

pub(crate) use routes::routes;
